//go:build e2e

package upgrade

import "testing"

// The runner starts these tests before all others, so that no compiler runs beside a cluster.

func TestBuildThePreviousRelease(t *testing.T) { previous.program(t) }

func TestBuildAReleaseThatIsTooOld(t *testing.T) { tooOld.program(t) }
