package daemons

import (
	"cmp"
	"slices"
	"strings"
	"unicode"

	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// The conditions that daemons find on their own machines.
const (
	DiskKeyUnusable       = "disk-key-unusable"
	DiskKeyMismatch       = "disk-key-mismatch"
	DiskKeyRotation       = "disk-key-rotation"
	ConsoleCertificate    = "console-certificate"
	NBDCertificate        = "nbd-certificate"
	NBDCertificateInvalid = "nbd-certificate-invalid"
)

var reportedCodes = []string{DiskKeyUnusable, DiskKeyMismatch, DiskKeyRotation, ConsoleCertificate, NBDCertificate, NBDCertificateInvalid}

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

func (r *Registry) reportedProblems(add func(health.Condition)) {
	for host, answers := range r.reports() {
		for _, said := range answers {
			for _, code := range reportedCodes {
				if i := slices.IndexFunc(said.Problems, func(p *metapb.HostProblem) bool { return p.Code == code }); i >= 0 {
					add(ConditionOf(host, said.Problems[i]))
				}
			}
		}
	}
}

// ConditionOf returns the condition for a problem that a daemon has found on a host.
func ConditionOf(host string, p *metapb.HostProblem) health.Condition {
	c := health.Condition{Code: p.Code, Severity: health.Warning, Kind: health.Host, Object: host,
		What: "{has|have} " + Literal(p.What), Advice: Literal(p.Advice)}
	if p.Code == NBDCertificateInvalid { // as with a portal that is down, established connections are not affected
		c.Severity = health.Degraded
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
