package daemons

import (
	"cmp"
	"slices"
	"strings"
	"time"
	"unicode"

	"pstorage/internal/catalog"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// reportedCodes are the conditions that daemons find on their own machines.
var reportedCodes = []catalog.Code{catalog.DiskKeyUnusable, catalog.DiskKeyMismatch, catalog.DiskKeyRotation, catalog.ConsoleCertificate,
	catalog.NBDCertificate, catalog.NBDCertificateInvalid, catalog.ServiceDown, catalog.LimitNear}

const (
	// maxProblems is how many problems of one daemon count.
	maxProblems = 32
	// failedStartLasts is how long a failed start is reported. The service manager retries sooner.
	failedStartLasts = time.Minute
)

// MaxDiskKeys is how many generations of its disk key a host reports.
const MaxDiskKeys = 16

// reports returns the last answers of the connected daemons, by host. A late answer does not end a
// problem.
func (r *Registry) reports() map[string][]*metapb.Vitals {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := map[string][]*metapb.Vitals{}
	for k, a := range r.known {
		if said := a.vitals.said; a.daemon.SilentUnix == 0 && len(said.GetProblems())+len(said.GetDiskKeys()) > 0 {
			all[k.host] = append(all[k.host], said)
		}
	}
	return all
}

// reportedProblems adds each problem once, although several daemons of a host may find it.
func (r *Registry) reportedProblems(add func(health.Condition)) {
	seen := map[health.Identity]bool{}
	once := func(c health.Condition) {
		if !seen[c.Identity()] {
			seen[c.Identity()] = true
			add(c)
		}
	}
	for host, answers := range r.reports() {
		var found []health.Condition
		for _, said := range answers {
			for _, p := range said.Problems[:min(len(said.Problems), maxProblems)] {
				if c, known := ConditionOf(host, p); known {
					found = append(found, c)
				}
			}
		}
		slices.SortFunc(found, func(a, b health.Condition) int { return cmp.Compare(a.What, b.What) }) // so that the same one wins each time
		for _, c := range found {
			once(c)
		}
	}
	for _, d := range r.failedStarts() {
		once(hostCondition(catalog.ServiceDown, d.Host, &metapb.HostProblem{Subject: d.Kind, What: d.StartError,
			Advice: "fix the cause, and the service manager starts the daemon"}))
	}
}

// failedStarts returns the daemons that have recently failed to start.
func (r *Registry) failedStarts() (all []*metapb.Daemon) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range r.known {
		if d := a.daemon; d.StartError != "" && (d.SilentUnix == 0 || time.Since(time.Unix(d.SilentUnix, 0)) < failedStartLasts) {
			all = append(all, d)
		}
	}
	return all
}

// ConditionOf returns the condition for a problem that a daemon has found on a host.
// It returns false for a code that daemons do not report in this version.
func ConditionOf(host string, p *metapb.HostProblem) (_ health.Condition, known bool) {
	code, _ := catalog.Lookup(p.Code)
	return hostCondition(code, host, p), slices.Contains(reportedCodes, code)
}

func hostCondition(code catalog.Code, host string, p *metapb.HostProblem) health.Condition {
	c := health.Condition{Code: code, Kind: health.Host, Object: host,
		What: "{has|have} " + Literal(p.What), Advice: Literal(p.Advice)}
	switch code {
	case catalog.ServiceDown:
		c.Kind, c.Object, c.What = health.Service, host+":"+Literal(p.Subject), "{is|are} not running: "+Literal(p.What)
	case catalog.LimitNear:
		c.Kind, c.Object, c.What = health.Limit, host+":"+Literal(p.Subject), Literal(p.What)
	}
	return c
}

// Literal makes a daemon's text one bounded line without the plural forms of a condition.
func Literal(text string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '{':
			return '('
		case r == '}':
			return ')'
		case !unicode.IsPrint(r):
			return ' '
		}
		return r
	}, text[:min(len(text), maxText)])
}

// DiskKeys returns the generations of the disk key that each running host has, the newest first.
func (r *Registry) DiskKeys() (all []*metapb.DiskKey) {
	for host, answers := range r.reports() {
		for _, said := range answers {
			for _, k := range said.DiskKeys[:min(len(said.DiskKeys), MaxDiskKeys)] {
				all = append(all, &metapb.DiskKey{Generation: k.Generation, Id: Literal(k.Id), Host: host})
			}
		}
	}
	slices.SortFunc(all, func(a, b *metapb.DiskKey) int {
		return cmp.Or(cmp.Compare(b.Generation, a.Generation), cmp.Compare(a.Host, b.Host))
	})
	return all
}
