package daemon

import (
	"context"
	"sync/atomic"
	"time"

	"pstorage/admin/report"
	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
	"pstorage/meta/monitoring/health"
	"pstorage/target/nbd"
)

// certificateInterval is how often the NBD server's certificate files are checked.
const certificateInterval = 30 * time.Second

// watchCertificates returns a function that gives the present problem of the NBD server's
// certificates, or nil. The files are read in the background, because the status must not wait for
// a disk.
func (f *NBDFlags) watchCertificates(ctx context.Context) func() *metapb.HostProblem {
	var problem atomic.Pointer[metapb.HostProblem]
	if f.certificates != "" {
		check := func() { problem.Store(f.certificateProblem()) }
		check()
		go retry.Every(ctx.Done(), certificateInterval, nil, check)
	}
	return problem.Load
}

func (f *NBDFlags) certificateProblem() *metapb.HostProblem {
	what, refuses := nbd.CertificateProblem(f.certificates, f.anonymous, time.Now())
	if what == "" {
		return nil
	}
	p := &metapb.HostProblem{Code: daemons.NBDCertificate, What: daemons.Literal(what),
		Advice: "renew or correct the files in the directory of --nbd-tls-certificates, and remove any CA that is no longer used"}
	if refuses {
		p.Code = daemons.NBDCertificateInvalid
	}
	return p
}

// reportCertificates sends the problem of the certificates to the leader.
func (f *NBDFlags) reportCertificates(ctx context.Context, self *report.Process) {
	problem := f.watchCertificates(ctx)
	self.AddFindings(func(v *metapb.Vitals) {
		if p := problem(); p != nil {
			v.Problems = append(v.Problems, p)
		}
	})
}

// certificateConditions replaces reportCertificates in the process of the only metadata server.
func (f *NBDFlags) certificateConditions(ctx context.Context, host string) health.Source {
	problem := f.watchCertificates(ctx)
	return func(_ *fsm.View, add func(health.Condition)) {
		if p := problem(); p != nil {
			add(daemons.ConditionOf(host, p))
		}
	}
}
