package meta

import (
	"fmt"
	"net"
	"strconv"

	"pstorage/meta/internal/consensus"
	"pstorage/meta/raft/raftlog"
	"pstorage/meta/trust/transport"
)

// listen opens both ports and starts Raft.
func (s *Server) listen() error {
	log := raftlog.New(s.log)
	members, address := s.config.Transport, s.config.Address
	if members == nil {
		if err := s.checkAddress(address); err != nil {
			return err
		}
		t, err := consensus.TCPTransport(address, s.protection.endpoint, log)
		if err != nil {
			return err
		}
		members, address = t, string(t.LocalAddr())
	}
	var err error
	s.node, err = consensus.Start(consensus.Config{Dir: s.config.Dir, ID: consensus.ServerID(s.identity.Node), Transport: s.routes.Wrap(members),
		Log: log, Disk: s.config.disk, Prover: s.prover, Prepare: s.prepare, Failed: s.diskFailed})
	if err != nil {
		return err
	}
	if err := s.monitorDisk(); err != nil {
		return err
	}
	if s.listener = s.config.Listener; s.listener != nil {
		return nil
	}
	client, err := s.clientAddress(address)
	if err != nil {
		return err
	}
	if err := s.checkAddress(client); err != nil {
		return err
	}
	if s.listener, err = net.Listen("tcp", client); err != nil {
		return fmt.Errorf("listen for clients: %w", err)
	}
	return nil
}

// clientAddress is what was asked for, else the port after the other one; where that one was any
// port, any.
func (s *Server) clientAddress(raftAddress string) (string, error) {
	if s.config.ClientAddress != "" {
		return s.config.ClientAddress, nil
	}
	host, port, err := net.SplitHostPort(s.config.Address)
	if err != nil {
		return "", fmt.Errorf("address %q: %w", s.config.Address, err)
	}
	if port == "0" {
		return net.JoinHostPort(host, "0"), nil
	}
	return nextPort(raftAddress)
}

func nextPort(address string) (string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return "", fmt.Errorf("address %q: %w", address, err)
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || n == 65535 {
		return "", fmt.Errorf("address %q: the next port is out of range", address)
	}
	return net.JoinHostPort(host, strconv.FormatUint(n+1, 10)), nil
}

// checkAddress refuses what others can reach, unless the cluster is closed. Then it stays so here,
// whatever becomes of the cluster while the server runs.
func (s *Server) checkAddress(address string) error {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("address %q: %w", address, err)
	}
	ip := net.ParseIP(host)
	if s.config.InsecureNetwork || host == "localhost" || ip != nil && ip.IsLoopback() {
		return nil
	}
	if s.protection.mode() != transport.Closed {
		return fmt.Errorf("address %q: %w", address, ErrNetwork)
	}
	s.protection.strict.Store(true)
	return nil
}
