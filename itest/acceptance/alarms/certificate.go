package alarms

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/gofrs/flock"

	"pstorage/itest/harness/cluster"
	"pstorage/meta/discovery"
	"pstorage/meta/trust"
	"pstorage/meta/trust/sealed"
)

// lateRoot has the files of the host whose certificate ages.
func (s *Site) lateRoot() string { return filepath.Join(s.dir, "late") }

// ageCertificate lets a machine join and run a front end, and then gives it a certificate that
// expires in two hours. The daemon would renew it at once, so the renewal lock is held until
// the repair.
func ageCertificate(ctx context.Context, s *Site) (string, func() error, error) {
	if err := os.Mkdir(s.lateRoot(), 0o700); err != nil {
		return "", nil, err
	}
	if err := s.Join(ctx, s.lateRoot(), "client"); err != nil {
		return "", nil, err
	}
	p, err := s.Daemon(ctx, "late", "targetd", "--nbd", "unix:"+filepath.Join(s.lateRoot(), "nbd"), "--iscsi", s.Host("late").Address()+":0")
	if err != nil {
		return "", nil, err
	}
	s.undo = append(s.undo, func() error { _, err := p.Stop(); return err })
	paths := discovery.Paths(s.lateRoot(), cluster.Name)
	renewal := flock.New(filepath.Join(paths.Etc, trust.FileName+".lock"))
	if err := renewal.Lock(); err != nil {
		return "", nil, err
	}
	repair := func() error {
		unlockErr := renewal.Unlock()
		_, err := s.RunFrom(ctx, s.lateRoot(), "stat")
		return errors.Join(unlockErr, err)
	}
	return "Host late has a certificate that expires", repair, s.shorten(trust.NewFile(paths, slog.New(slog.DiscardHandler)))
}

// shorten signs a machine's certificate again, with an earlier end.
func (s *Site) shorten(file *trust.File) error {
	have, err := file.Credentials()
	key, keyErr := s.authorityKey()
	if err := errors.Join(err, keyErr); err != nil {
		return err
	}
	next, short := *have, *have.Certificate
	short.NotAfter = time.Now().Add(2 * time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, &short, have.Authorities[0], short.PublicKey, key)
	if err != nil {
		return err
	}
	if next.Certificate, err = x509.ParseCertificate(der); err != nil {
		return err
	}
	return file.Write(&next)
}

// authorityKey takes the key of this site's certificate authority from a metadata server's folder.
func (s *Site) authorityKey() (any, error) {
	var protection struct{ Sealed []byte }
	text, err := os.ReadFile(filepath.Join(s.MDSDir(0), "protection.json"))
	digits, keyErr := os.ReadFile(filepath.Join(s.MDSDir(0), "secret.key"))
	key, hexErr := hex.DecodeString(strings.TrimSpace(string(digits)))
	if err := errors.Join(err, keyErr, hexErr, json.Unmarshal(text, &protection)); err != nil {
		return nil, err
	}
	der, err := sealed.Open(key, "\x00authority", protection.Sealed)
	if err != nil {
		return nil, err
	}
	return x509.ParsePKCS8PrivateKey(der)
}
