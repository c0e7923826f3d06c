package backups

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"sync"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/budget"
	"pstorage/meta/monitoring/health"
)

// endDates remembers what expires in each registration, which takes too long to find out for every
// status.
type endDates struct {
	mu    sync.Mutex
	known map[string]*endDate // by repository
}

type endDate struct {
	revision    uint64
	changed     int64
	credentials []budget.Credential
	undated     bool // it has a session token whose end is unknown
}

// credentialConditions reports the S3 session credentials and the CA of each repository.
func (s *Service) credentialConditions(all []*fsmpb.BackupRepository, add func(health.Condition)) {
	s.ends.mu.Lock()
	defer s.ends.mu.Unlock()
	before := s.ends.known
	s.ends.known = make(map[string]*endDate, len(all))
	for _, r := range all {
		e := before[r.Name]
		if e == nil || e.revision != r.Revision || e.changed != r.Changed {
			e = &endDate{revision: r.Revision, changed: r.Changed}
			go s.readEndDates(r, e) // unsealing reads the state, which the caller has open
		}
		s.ends.known[r.Name] = e
		for _, c := range e.credentials {
			c.Report(add)
		}
		if e.undated {
			add(health.Condition{Code: catalog.CredentialExpires, Kind: health.BackupRepository, Object: r.Name,
				What:   "{has|have} temporary S3 credentials with an unknown expiry, which the cluster does not renew",
				Advice: "run backup repo set --s3-credentials with permanent keys, or with AWS_CREDENTIAL_EXPIRATION set"})
		}
	}
}

func (s *Service) readEndDates(r *fsmpb.BackupRepository, e *endDate) {
	access, err := s.GetBackupAccess(context.Background(), &metapb.GetBackupAccessRequest{Name: r.Name})
	ca := lastToExpire(r.Ca)
	s.ends.mu.Lock()
	defer s.ends.mu.Unlock()
	if err != nil {
		delete(s.ends.known, r.Name) // tried again with the next status; the backups report the error
		return
	}
	expires := func(part string, start, end time.Time, flag string) {
		e.credentials = append(e.credentials, budget.Credential{Kind: health.BackupRepository, Object: r.Name, Part: part, Start: start, End: end,
			Remedy: "replace it with backup repo set " + flag})
	}
	if ca != nil {
		expires("an S3 CA certificate", ca.NotBefore, ca.NotAfter, "--s3-ca")
	}
	if secrets := access.Secrets; secrets.SessionToken != "" && secrets.SessionExpiresUnix != 0 {
		expires("an S3 session token", time.Unix(r.Changed, 0), time.Unix(secrets.SessionExpiresUnix, 0), "--s3-credentials")
	} else {
		e.undated = secrets.SessionToken != ""
	}
}

// lastToExpire returns the certificate of a bundle that is valid longest, or nil. Bundles often
// contain expired certificates that the server does not depend on.
func lastToExpire(bundle []byte) (last *x509.Certificate) {
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil && (last == nil || c.NotAfter.After(last.NotAfter)) {
			last = c
		}
	}
	return last
}
