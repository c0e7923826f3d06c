package host

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/cs/wire"
	"pstorage/internal/smallfile"
	"pstorage/meta/networks"
)

const (
	// AddressName is the file in a chunk server's directory with the address that it listens at. A
	// second line says whether make-cs has chosen the address.
	AddressName = "address"
	// addressChosen is the second line if make-cs has chosen the address itself.
	addressChosen = "chosen"
	// anyAddress is where a chunk server listens by default.
	anyAddress = "127.0.0.1:0"
)

// SavedAddress is the content of that file.
type SavedAddress struct {
	Address string
	chosen  bool // by make-cs, and not by an administrator
}

// Save stores the address in a chunk server's directory.
func (r SavedAddress) Save(dir string) error {
	if r.Address == "" {
		return nil
	}
	text := r.Address + "\n"
	if r.chosen {
		text += addressChosen + "\n"
	}
	return replaceFile(filepath.Join(dir, AddressName), text)
}

// replaceFile replaces a text file atomically and durably. It keeps an existing file's permissions.
func replaceFile(path, text string) error { return smallfile.Rewrite(path, []byte(text), 0o644) }

func loadAddress(dir string) (r SavedAddress, err error) {
	file, err := os.Open(filepath.Join(dir, AddressName))
	if errors.Is(err, fs.ErrNotExist) {
		return SavedAddress{Address: anyAddress}, nil
	}
	if err != nil {
		return r, err
	}
	defer file.Close()
	lines := bufio.NewScanner(smallfile.NewDecoder(file))
	if lines.Scan() {
		r.Address = strings.TrimSpace(lines.Text())
	}
	r.chosen = lines.Scan() && strings.TrimSpace(lines.Text()) == addressChosen
	return r, lines.Err()
}

// current returns the saved address or, if this machine no longer has it, the one that has replaced
// it. It must be clear which one that is. If make-cs had chosen the old address, it is the host's
// own; otherwise it must be the only one left.
func (r SavedAddress) current(towards string, mine []string) (string, error) {
	_, port, err := net.SplitHostPort(r.Address)
	if err != nil {
		return "", err
	}
	switch {
	case r.chosen && towards != "":
		return net.JoinHostPort(towards, port), nil
	case len(mine) == 1:
		return net.JoinHostPort(mine[0], port), nil
	}
	has := "only loopback"
	if len(mine) > 0 {
		has = strings.Join(mine, ", ")
	}
	return "", cmdutil.Usagef("the chunk server's address %s no longer belongs to this host, and no replacement can be chosen "+
		"automatically (available: %s); specify the new address once with -a HOST:PORT", r.Address, has)
}

// NewCSAddress returns the address of a new chunk server: the given one, or this host's own.
func NewCSAddress(ctx context.Context, env *cmdutil.Env, given string, mds []string) (SavedAddress, error) {
	here, err := AskNetworks(ctx, env, env.Timeout)
	if err != nil || given != "" {
		return SavedAddress{Address: given}, errors.Join(err, here.CheckBack(given))
	}
	r := SavedAddress{chosen: true}
	if !here.Back.IsSet() {
		r.Address, err = addressTowards(env, here, mds)
		return r, err
	}
	if r.Address, err = onBack(here, mds, "0"); err == nil {
		err = env.CheckAddresses(r.Address)
	}
	return r, err
}

// onBack is Networks.OnBack for a host that knows the metadata servers.
func onBack(here admin.Networks, mds []string, port string) (string, error) {
	ip, err := here.Chooser.Towards(here.Back, mds)
	if err != nil {
		return here.OnBack(port) // for its advice
	}
	return net.JoinHostPort(ip.String(), port), nil
}

// SettleCS returns the address of a chunk server that starts: the given one, or that of AddressNow.
func SettleCS(ctx context.Context, env *cmdutil.Env, dir, given string, mds []string) (string, error) {
	here, err := env.Admin().Networks(ctx, 0)
	if err != nil || given != "" {
		return given, errors.Join(err, here.CheckBack(given))
	}
	r, err := loadAddress(dir)
	if err != nil {
		return "", err
	}
	log := slog.New(env.LogHandler(env.Err, slog.LevelWarn))
	if here, err = KeepAddresses(ctx, layoutOf(env, dir, "cs"), networks.Texts{Back: here.Texts.Back}, r.Address, log); err != nil {
		return "", err
	}
	return r.now(env, here, mds)
}

// MoveCS stores the address that a chunk server was started with. A new one becomes the host's
// choice.
func MoveCS(env *cmdutil.Env, dir, address string) error {
	before, _ := loadAddress(dir) // a damaged file is replaced
	if err := (SavedAddress{Address: address}).Save(dir); err != nil || before.Address == address {
		return err
	}
	return SelectAddress(layoutOf(env, dir, "cs"), address)
}

// AddressNow returns the address that a chunk server had. If the host has lost that, or it is not
// in the back network any more, it returns this host's own address.
func AddressNow(ctx context.Context, env *cmdutil.Env, dir string, mds []string) (string, error) {
	here, err := env.Admin().Networks(ctx, 0)
	if err == nil {
		here, err = Networks(layoutOf(env, dir, "cs"), here.Texts)
	}
	if err != nil {
		return "", err
	}
	r, err := loadAddress(dir)
	if err != nil {
		return "", err
	}
	return r.now(env, here, mds)
}

func (r SavedAddress) now(env *cmdutil.Env, here admin.Networks, mds []string) (string, error) {
	if !keeps(here, r.Address) {
		_, port, _ := net.SplitHostPort(r.Address)
		return onBack(here, mds, port)
	}
	if !NotLocal(r.Address) {
		return r.Address, nil
	}
	lost, _ := networks.IPOf(r.Address) // for a name, IPv6 is assumed
	address, err := r.current(outgoing(here, mds), here.Chooser.Host.Like(lost))
	if err == nil {
		fmt.Fprintf(env.Err, "the address %s no longer belongs to this host, so the chunk server now listens on %s (use -a "+
			"HOST:PORT to override)\n", r.Address, address)
	}
	return address, err
}

// NotLocal reports whether an address is not one of this machine's.
func NotLocal(address string) bool {
	network, address := wire.Network(address)
	host, _, err := net.SplitHostPort(address)
	if network == "unix" || err != nil {
		return false
	}
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err == nil {
		l.Close()
	}
	return errors.Is(err, syscall.EADDRNOTAVAIL)
}

// outgoing returns this host's address in a cluster without a back network; empty: it reaches no
// metadata server, or only those on loopback.
func outgoing(here admin.Networks, mds []string) string {
	ip, err := here.Chooser.Towards(here.Back, mds)
	if err != nil || ip.IsLoopback() {
		return ""
	}
	return ip.String()
}

// addressTowards is outgoing with any port, if a daemon may listen there.
func addressTowards(env *cmdutil.Env, here admin.Networks, mds []string) (string, error) {
	from := outgoing(here, mds)
	if from == "" {
		return "", nil
	}
	address := net.JoinHostPort(from, "0")
	switch err := env.CheckAddresses(address); {
	case errors.Is(err, cmdutil.ErrNotLoopback):
		return "", fmt.Errorf("the chunk server would listen on %w (or use -a %s if only this host needs access)", err, anyAddress)
	case err != nil:
		return "", err
	}
	return address, nil
}
