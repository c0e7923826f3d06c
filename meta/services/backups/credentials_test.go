package backups

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// replace registers the repository again.
func (s *site) replace(ca []byte, secrets *metapb.BackupSecrets) {
	access, err := s.service.GetBackupAccess(s.t.Context(), &metapb.GetBackupAccessRequest{Name: "r"})
	s.must(nil, err)
	access.Repository.Ca = ca
	s.must(s.service.SetBackupRepository(s.t.Context(), &metapb.SetBackupRepositoryRequest{Repository: access.Repository, Secrets: secrets}))
}

func (s *site) expires(after time.Duration, want string) {
	s.t.Helper()
	time.Sleep(after)
	got := ""
	for range 2 { // the first look starts to read the registration
		got = ""
		s.must(nil, s.View(func(v *fsm.View) error {
			s.service.Conditions(v, func(c health.Condition) {
				if c.Code == catalog.CredentialExpires {
					got += health.Describe("", nil, 1, "", c.What)
				}
			})
			return nil
		}))
		synctest.Wait()
	}
	if got != want {
		s.t.Errorf("%q, want %q", got, want)
	}
}

func TestSessionCredentialsAreReportedBeforeTheyEnd(t *testing.T) {
	inSite(t, func(s *site) {
		s.replace(nil, &metapb.BackupSecrets{SessionToken: "t", SessionExpiresUnix: time.Now().Add(12 * time.Hour).Unix()})
		s.expires(8*time.Hour, "")
		s.expires(2*time.Hour, "has an S3 session token that expires on 2000-01-01 12:00 UTC")
		s.replace(nil, &metapb.BackupSecrets{SessionToken: "t"})
		s.expires(0, "has temporary S3 credentials with an unknown expiry, which the cluster does not renew")
		s.replace(nil, &metapb.BackupSecrets{AccessKey: "permanent"})
		s.expires(0, "")
	})
}

func TestTheCAOfARepositoryIsReportedWhenItsLastCertificateEnds(t *testing.T) {
	inSite(t, func(s *site) {
		key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
		var bundle []byte
		for _, days := range []int{1, 366} {
			c := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Now(), NotAfter: time.Now().AddDate(0, 0, days)}
			der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
			s.must(nil, err)
			bundle = append(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
		}
		s.replace(bundle, &metapb.BackupSecrets{})
		s.expires(300*day, "")
		s.expires(40*day, "has an S3 CA certificate that expires on 2001-01-01 00:00 UTC")
		s.replace(nil, &metapb.BackupSecrets{})
		s.expires(0, "")
	})
}
