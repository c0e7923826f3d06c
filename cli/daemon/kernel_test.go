package daemon

import "testing"

func TestKernelsAreOrdered(t *testing.T) {
	for release, old := range map[string]bool{"4.18.0-553.el8.x86_64": true, "5.9.16": true,
		"5.10.0-32-cloud-amd64": false, "5.15.0-91-generic": false, "6.1.0-49-amd64": false, "7.3.4+deb13-amd64": false} {
		if k, ok := parseKernel(release); !ok || k.Before(oldestKernel) != old {
			t.Errorf("%s: %v %v, want old: %v", release, k, ok, old)
		}
	}
	if _, ok := parseKernel("unknown"); ok {
		t.Error("a version was read where there is none")
	}
	if _, ok := thisKernel(); !ok {
		t.Error("this kernel does not tell its version")
	}
}
