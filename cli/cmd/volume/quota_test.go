package volume_test

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
)

func TestQuotasInTheTerminal(t *testing.T) {
	s := clitest.NewSession(t)
	s.Run("", "mkdir", "logs")
	s.Run("", "create", "demo", "-s", "1G")
	var transcript strings.Builder
	for _, line := range []string{
		"quota logs",
		"quota logs 10G",
		"quota logs/",
		"get-attr logs",
		"quota logs 2G",
		"quota logs --json",
		"quota logs none",
		"quota logs none --json",
		"quota logs 0",
		"quota logs much",
		"quota demo 1G",
		"quota nowhere 1G",
		"quota",
		"quota logs 1G 2G",
	} {
		s.Run("", strings.Fields(line)...).Record(&transcript, "pstorage "+line)
	}
	clitest.Golden(t, "quota.txt", transcript.String())
}

// The metadata servers say which quota refuses the request, and how much is left.
func TestWhatAQuotaRefusesSaysSo(t *testing.T) {
	s := clitest.NewSession(t)
	s.Run("", "create", "demo", "-s", "1G")
	s.Meta.Err = status.Error(codes.FailedPrecondition, "/demo: over quota: folder / may hold ...")
	if r := s.Run("", "resize", "demo", "-s", "2G"); r.Code != cmdutil.ExitRefused || !strings.Contains(r.Err, "over quota: folder /") {
		t.Errorf("exit %d: %s%s", r.Code, r.Out, r.Err)
	}
}

func TestTenantLimitsInTheTerminal(t *testing.T) {
	s := clitest.OnCluster(t, 0)
	s.Run("", "mkdir", "acme")
	if r := s.Run("", "api-token", "create", "acme", "--role", "provisioner", "--directory", "acme"); !strings.Contains(r.Err, "acme has no quota") {
		t.Errorf("no warning: %s", r.Err)
	}
	s.Run("", "create", "acme/v", "-s", "1G")
	var transcript strings.Builder
	for _, line := range []string{
		"quota acme 10G",
		"quota / --volumes 50",
		"quota acme --snapshot-space 1T --exports none",
		"quota acme --snapshot-space inherit --json",
		"quota acme --tasks few",
		"quota acme/v --tasks 1",
	} {
		s.Run("", strings.Fields(line)...).Record(&transcript, "pstorage "+line)
	}
	clitest.Golden(t, "quota-tenant.txt", transcript.String())
}
