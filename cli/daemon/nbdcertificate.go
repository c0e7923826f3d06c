package daemon

import (
	"context"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
	"pstorage/target/nbd"
)

// certificateInterval is how often the NBD server's certificate files are checked.
const certificateInterval = 30 * time.Second

// watchCertificates reports the problems of the NBD server's certificates.
func (f *NBDFlags) watchCertificates(ctx context.Context, u *upkeep) {
	if f.certificates != "" {
		u.watch(ctx, certificateInterval, f.certificateProblem)
	}
}

func (f *NBDFlags) certificateProblem() *metapb.HostProblem {
	what, refuses := nbd.CertificateProblem(f.certificates, f.anonymous, time.Now())
	if what == "" {
		return nil
	}
	p := &metapb.HostProblem{Code: catalog.NBDCertificate.String(), What: daemons.Literal(what),
		Advice: "renew or correct the files in the directory of --nbd-tls-certificates, and remove any CA that is no longer used"}
	if refuses {
		p.Code = catalog.NBDCertificateInvalid.String()
	}
	return p
}
