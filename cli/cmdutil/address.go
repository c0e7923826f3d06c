package cmdutil

import (
	"errors"
	"fmt"
	"net"
	"strings"
)

// ErrNotLoopback means that other machines could reach the address.
var ErrNotLoopback = errors.New("not a loopback address; accepting unauthenticated connections there requires --insecure-network")

// CheckAddress refuses an address that is not HOST:PORT, and without insecure one that is not
// loopback.
func CheckAddress(address string, insecure bool) error {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("invalid address %q (expected HOST:PORT, such as 127.0.0.1:10809): %w", address, err)
	}
	if insecure || host == "localhost" {
		return nil
	}
	if ip := net.ParseIP(host); ip == nil || !ip.IsLoopback() {
		return fmt.Errorf("%s: %w", address, ErrNotLoopback)
	}
	return nil
}

// LocalMDS is the address of a metadata server that only this machine uses.
const LocalMDS = "127.0.0.1:2510"

// CheckAddresses checks the addresses that are to be served. Others may reach them if the cluster
// protects such connections.
func (env *Env) CheckAddresses(addresses ...string) error {
	for _, address := range addresses {
		if address == "" || strings.HasPrefix(address, "unix:") {
			continue
		}
		err := CheckAddress(address, env.Insecure)
		if errors.Is(err, ErrNotLoopback) && env.Closed != nil {
			closed, unknown := env.Closed()
			if unknown != nil {
				return unknown
			}
			if closed {
				continue
			}
		}
		if err != nil {
			return Coded(ExitUsage, err)
		}
	}
	return nil
}
