//go:build e2e

package upgrade

import "testing"

// The runner starts this test before all others, so that no compiler runs beside a cluster.
func TestBuildReleases(t *testing.T) {
	eachRelease(t, func(t *testing.T, r *release) { r.program(t) })
}

func TestBuildAPIDiff(t *testing.T) { buildAPIDiff(t) }
