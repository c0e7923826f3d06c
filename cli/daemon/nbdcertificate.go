package daemon

import (
	"context"
	"sync/atomic"
	"time"

	"pstorage/admin/report"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
	"pstorage/target/nbd"
)

// certificateInterval is how often the NBD server's certificate files are checked.
const certificateInterval = 30 * time.Second

// watchNBDCertificate makes the problems of the NBD server's certificate a condition. The files are
// read in the background, because an answer to the leader must not wait for a disk.
func watchNBDCertificate(ctx context.Context, self *report.Process, flags *NBDFlags) {
	if flags.certificates == "" {
		return
	}
	var problem atomic.Pointer[string]
	check := func() { problem.Store(new(nbd.CertificateProblem(flags.certificates, flags.anonymous, time.Now()))) }
	check()
	self.AddFindings(func(v *metapb.Vitals) {
		if what := *problem.Load(); what != "" {
			v.Problems = append(v.Problems, &metapb.HostProblem{Code: daemons.NBDCertificate, What: daemons.Literal(what),
				Advice: "renew or correct the files in the directory of --nbd-tls-certificates, and remove any CA that is no longer used"})
		}
	})
	go retry.Every(ctx.Done(), certificateInterval, nil, check)
}
