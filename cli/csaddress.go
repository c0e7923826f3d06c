package cli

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

	"pstorage/cli/daemon"
	"pstorage/cs/wire"
	"pstorage/meta/smallfile"
)

const (
	// addressName is the file in a chunk server's folder with the address that it listens at. A second
	// line says whether make-cs has chosen the address.
	addressName = "address"
	// addressChosen is the second line if make-cs has chosen the address itself.
	addressChosen = "chosen"
	// anyAddress is where a chunk server listens by default.
	anyAddress = "127.0.0.1:0"
)

// savedAddress is the content of that file.
type savedAddress struct {
	address string
	chosen  bool // by make-cs: the address from which it has reached the metadata servers
}

func (r savedAddress) save(dir string) error {
	if r.address == "" {
		return nil
	}
	text := r.address + "\n"
	if r.chosen {
		text += addressChosen + "\n"
	}
	return replaceFile(filepath.Join(dir, addressName), text)
}

// replaceFile replaces a text file atomically and durably. It keeps an existing file's permissions.
func replaceFile(path, text string) error { return smallfile.Rewrite(path, []byte(text), 0o644) }

func loadAddress(dir string) (r savedAddress, err error) {
	file, err := os.Open(filepath.Join(dir, addressName))
	if errors.Is(err, fs.ErrNotExist) {
		return savedAddress{address: anyAddress}, nil
	}
	if err != nil {
		return r, err
	}
	defer file.Close()
	lines := bufio.NewScanner(smallfile.NewDecoder(file))
	if lines.Scan() {
		r.address = strings.TrimSpace(lines.Text())
	}
	r.chosen = lines.Scan() && strings.TrimSpace(lines.Text()) == addressChosen
	return r, lines.Err()
}

// current returns the saved address or, if this machine no longer has it, the one that has replaced
// it. It must be clear which one that is. If make-cs had chosen the old address, it is the one from
// which this machine reaches the metadata servers; otherwise it must be the only one left.
func (r savedAddress) current(towards string, mine []string) (string, error) {
	_, port, err := net.SplitHostPort(r.address)
	if err != nil {
		return "", err
	}
	switch {
	case r.chosen && towards != "":
		return net.JoinHostPort(towards, port), nil
	case len(mine) == 1:
		return net.JoinHostPort(mine[0], port), nil
	}
	has := "none but loopback"
	if len(mine) > 0 {
		has = strings.Join(mine, ", ")
	}
	return "", usagef("this machine has not the address %s any more, at which the chunk server listens, and it is not clear which one is in its place (it has %s): give it with -a HOST:PORT; it is remembered", r.address, has)
}

// newCSAddress returns the address of a new chunk server: the given one, or this host's own in the
// back network, or the one from which it reaches the metadata servers.
func (a *app) newCSAddress(ctx context.Context, given string, mds []string) (savedAddress, error) {
	here, err := a.networksWithin(ctx, a.timeout)
	if err != nil || given != "" {
		return savedAddress{address: given}, errors.Join(err, here.checkBack(given))
	}
	r := savedAddress{chosen: true}
	if !here.Back.IsSet() {
		r.address, err = a.addressTowards(mds)
		return r, err
	}
	if r.address, err = here.onBack("0"); err == nil {
		err = a.checkAddresses(r.address)
	}
	return r, err
}

// addressNow returns the address of a chunk server that is started: the given one, or the one that
// it had. If that is not in the back network any more, it is this host's own address there.
func (a *app) addressNow(ctx context.Context, dir, given string, mds []string) (string, error) {
	here, err := a.networks(ctx)
	if err != nil || given != "" {
		return given, errors.Join(err, here.checkBack(given))
	}
	r, err := loadAddress(dir)
	if err == nil && !here.keeps(r.address) {
		_, port, _ := net.SplitHostPort(r.address)
		return here.onBack(port)
	}
	if err != nil || !notLocal(r.address) {
		return r.address, err
	}
	mine, err := ownAddresses(r.address)
	if err != nil {
		return "", err
	}
	address, err := r.current(outgoing(mds), mine)
	if err == nil {
		fmt.Fprintf(a.err, "this machine has not the address %s any more: the chunk server listens at %s (-a HOST:PORT sets another)\n", r.address, address)
	}
	return address, err
}

// notLocal reports whether an address is not one of this machine's.
func notLocal(address string) bool {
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
func (a *app) addressTowards(mds []string) (string, error) {
	from := outgoing(mds)
	if from == "" {
		return "", nil
	}
	address := net.JoinHostPort(from, "0")
	switch err := a.checkAddresses(address); {
	case errors.Is(err, daemon.ErrNotLoopback):
		return "", fmt.Errorf("others reach the chunk server at %w (or -a %s, if only this machine uses it)", err, anyAddress)
	case err != nil:
		return "", err
	}
	return address, nil
}
