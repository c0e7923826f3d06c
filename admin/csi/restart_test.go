package csi

import (
	"os"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
)

// The kubelet binds subpaths and raw volumes elsewhere, and publishes again when it restarts.
func TestASinglePodVolumeCanBePublishedToItsPodAgain(t *testing.T) {
	needDevices(t)
	s := newSite(t, 1)
	c := s.worker("a", s.NewClient(nil)).claim(s.create("v", mib, nil), rawBlock(spec.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER)).start()
	check(os.WriteFile(c.path+"-2", nil, 0o600))
	check(bind(c.path, c.path+"-2", false))
	c.start()
	wantStatus(t, c.bind(c.path+"-3", false), codes.FailedPrecondition, "still in use")
}
