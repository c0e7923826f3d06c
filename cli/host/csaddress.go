package host

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"pstorage/cli/cmdutil"
	"pstorage/cs/wire"
	"pstorage/internal/smallfile"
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
	chosen  bool // by make-cs: the address from which it has reached the metadata servers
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
// it. It must be clear which one that is. If make-cs had chosen the old address, it is the one from
// which this machine reaches the metadata servers; otherwise it must be the only one left.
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

// NewCSAddress returns the address of a new chunk server: the given one, or this host's own in the
// back network, or the one from which it reaches the metadata servers.
func NewCSAddress(ctx context.Context, env *cmdutil.Env, given string, mds []string) (SavedAddress, error) {
	here, err := env.Admin().Networks(ctx, env.Timeout)
	if err != nil || given != "" {
		return SavedAddress{Address: given}, errors.Join(err, here.CheckBack(given))
	}
	r := SavedAddress{chosen: true}
	if !here.Back.IsSet() {
		r.Address, err = addressTowards(env, mds)
		return r, err
	}
	if r.Address, err = here.OnBack("0"); err == nil {
		err = env.CheckAddresses(r.Address)
	}
	return r, err
}

// AddressNow returns the address of a chunk server that is started: the given one, or the one that
// it had. If that is not in the back network any more, it is this host's own address there.
func AddressNow(ctx context.Context, env *cmdutil.Env, dir, given string, mds []string) (string, error) {
	here, err := env.Admin().Networks(ctx, 0)
	if err != nil || given != "" {
		return given, errors.Join(err, here.CheckBack(given))
	}
	r, err := loadAddress(dir)
	if err == nil && !keeps(here, r.Address) {
		_, port, _ := net.SplitHostPort(r.Address)
		return here.OnBack(port)
	}
	if err != nil || !NotLocal(r.Address) {
		return r.Address, err
	}
	mine, err := ownAddresses(r.Address)
	if err != nil {
		return "", err
	}
	address, err := r.current(outgoing(mds), mine)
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

// ownAddresses returns this machine's addresses of the same family as another, without loopback and
// link-local ones.
func ownAddresses(like string) (mine []string, err error) {
	host, _, err := net.SplitHostPort(like)
	if err != nil {
		return nil, err
	}
	isIPv4 := net.ParseIP(host).To4() != nil
	all, err := net.InterfaceAddrs()
	for _, one := range all {
		if ip, ok := one.(*net.IPNet); ok && ip.IP.IsGlobalUnicast() && (ip.IP.To4() != nil) == isIPv4 {
			mine = append(mine, ip.IP.String())
		}
	}
	return mine, err
}

// outgoing returns the address from which this machine reaches a metadata server on another
// machine; empty: it reaches none.
func outgoing(mds []string) string {
	for _, server := range mds {
		c, err := net.Dial("udp", server) // sends nothing
		if err != nil {
			continue
		}
		from := c.LocalAddr().(*net.UDPAddr).AddrPort().Addr()
		c.Close()
		if !from.IsLoopback() {
			return from.String()
		}
	}
	return ""
}

// addressTowards returns the address at which other machines reach this one, judging by the
// connection to a metadata server, with any port. It is empty if all metadata servers are on this
// machine, or cannot be reached.
func addressTowards(env *cmdutil.Env, mds []string) (string, error) {
	from := outgoing(mds)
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
