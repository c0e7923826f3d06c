package cs

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"

	"pstorage/cs/wire/access"
	"pstorage/internal/smallfile"
	"pstorage/meta/discovery"
	"pstorage/meta/metapb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

// protectionName is the file in which the directory keeps how connections are protected: the
// encoded access.Rules, with a checksum (smallfile.SealJSON).
const protectionName = "protection.json"

// loadRules reads how the directory's server protects its connections, as far as it has been
// notified. One that has received nothing yet talks to everybody: it serves nobody before it has.
func loadRules(dir string) (access.Rules, error) {
	text, err := smallfile.Read(filepath.Join(dir, protectionName), smallfile.DefaultLimit)
	if errors.Is(err, fs.ErrNotExist) {
		return access.Rules{}, nil
	}
	if err == nil {
		text, _, err = smallfile.UnsealJSON(text)
	}
	if err != nil {
		return access.Rules{Mode: transport.Closed}, err
	}
	return access.ParseRules(text)
}

// IsClosed tells whether the cluster of a directory's chunk server talks only to nodes that prove
// who they are, as far as the directory knows. Such a server may listen beyond loopback.
func IsClosed(dir string) bool {
	rules, err := loadRules(dir)
	return err == nil && rules.Mode == transport.Closed
}

func saveRules(dir string, rules access.Rules) error {
	text, err := rules.Encode()
	if err != nil {
		return err
	}
	return smallfile.Replace(filepath.Join(dir, protectionName), smallfile.SealJSON(text), 0o600)
}

// openGuard prepares how connections are protected.
func (s *Server) openGuard() {
	rules, err := loadRules(s.cfg.Dir)
	if err != nil {
		s.log.Warn("cannot read the saved security settings; accepting only authenticated hosts until the metadata servers respond", "error", err)
	} else {
		_ = smallfile.SealJSONFile(filepath.Join(s.cfg.Dir, protectionName)) // the file is as usable without
	}
	node := s.cfg.Node
	if node == nil {
		node = machine(s.id.Cluster, s.log)
	}
	s.guard = access.New(node, rules, s.log)
}

// machine is how this machine proves who it is in a cluster.
func machine(cluster string, log *slog.Logger) *trust.Node {
	return &trust.Node{Credentials: trust.NewFile(discovery.Paths("", cluster), log).Credentials}
}

// follow protects connections as the metadata servers say, and keeps that for the next start.
func (s *Server) follow(told *metapb.Protection) {
	if !s.guard.Follow(told) {
		return
	}
	if err := saveRules(s.cfg.Dir, s.guard.Rules()); err != nil {
		s.log.Warn("cannot save the connection security settings", "error", err)
	}
}

// checkReach fails if others can reach the address, although the cluster is not closed. If it is,
// it stays so here, whatever becomes of the cluster while the server runs.
func (s *Server) checkReach(address, host string) error {
	if s.cfg.InsecureNetwork || loopback(host) {
		return nil
	}
	if s.guard.Rules().Mode != transport.Closed {
		return fmt.Errorf("%s: %w", address, ErrInsecure)
	}
	s.guard.Strict()
	return nil
}
