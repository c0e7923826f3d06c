package csi

import (
	"context"
	"fmt"
	"strings"

	spec "github.com/container-storage-interface/spec/lib/go/csi"

	"pstorage/admin/views"
	"pstorage/internal/english"
)

// volumeHealth lists the problems of a volume that the metadata servers know of.
func volumeHealth(v views.Volume) *spec.VolumeHealth {
	h := &spec.VolumeHealth{VolumeId: v.UUID}
	if v.Lost > 0 {
		addProblem(h, spec.VolumeHealthErrorType_DATA_LOSS, "BlocksLost",
			fmt.Sprintf("Volume %s has lost %s.", v.Name, english.Count(v.Lost, "block")))
	}
	if v.Waiting > 0 {
		addProblem(h, spec.VolumeHealthErrorType_INACCESSIBLE, "ClusterFull",
			fmt.Sprintf("Writes to volume %s are blocked because the pstorage cluster is full.", v.Name))
	}
	if v.Labels[labelNotGrown] != "" {
		addProblem(h, spec.VolumeHealthErrorType_DEGRADED, "FileSystemNotGrown",
			fmt.Sprintf("The file system could not grow to the size of volume %s. Check the log of the node's driver.", v.Name))
	}
	if problem, found := stateProblems[v.State()]; found {
		details := views.Map(v.Conditions, func(c views.Condition) string { return " " + c.Summary })
		addProblem(h, problem.severity, problem.reason, fmt.Sprintf("Volume %s is %s.%s", v.Name, v.State(), strings.Join(details, "")))
	}
	return h
}

var stateProblems = map[string]struct {
	severity spec.VolumeHealthErrorType
	reason   string
}{
	"importing": {spec.VolumeHealthErrorType_INACCESSIBLE, "Importing"},
	"offline":   {spec.VolumeHealthErrorType_INACCESSIBLE, "ChunksOffline"},
	"blocked":   {spec.VolumeHealthErrorType_INACCESSIBLE, "WritesBlocked"},
	"doubtful":  {spec.VolumeHealthErrorType_DEGRADED, "MetadataRecovered"},
	"degraded":  {spec.VolumeHealthErrorType_DEGRADED, "ReplicasMissing"},
}

func addProblem(h *spec.VolumeHealth, severity spec.VolumeHealthErrorType, reason, message string) {
	h.HealthStatuses = append(h.HealthStatuses, &spec.VolumeHealth_VolumeHealthEntry{Status: severity, Reason: reason, Message: message})
}

// ControllerGetVolumeHealth implements spec.ControllerServer.
func (c *controller) ControllerGetVolumeHealth(ctx context.Context, r *spec.ControllerGetVolumeHealthRequest) (*spec.ControllerGetVolumeHealthResponse, error) {
	v, err := c.volume(ctx, r.GetVolumeId())
	return &spec.ControllerGetVolumeHealthResponse{VolumeHealth: volumeHealth(v)}, err
}

// ControllerListVolumeHealth implements spec.ControllerServer.
func (c *controller) ControllerListVolumeHealth(ctx context.Context, r *spec.ControllerListVolumeHealthRequest) (
	*spec.ControllerListVolumeHealthResponse, error) {
	page, err := c.volumePage(ctx, r)
	return &spec.ControllerListVolumeHealthResponse{Entries: views.Map(page.Items, volumeHealth), NextToken: nextToken(page.Next)}, err
}

// NodeGetVolumeHealth adds the problems of this node's device and file system to the volume's.
func (n *node) NodeGetVolumeHealth(ctx context.Context, r *spec.NodeGetVolumeHealthRequest) (*spec.NodeGetVolumeHealthResponse, error) {
	v, err := n.volume(ctx, r.GetVolumeId())
	if err != nil {
		return nil, err
	}
	h := volumeHealth(v)
	switch device, err := n.DataPath.Device(ctx, v.UUID); {
	case isNotFound(err):
	case err != nil:
		addProblem(h, spec.VolumeHealthErrorType_INACCESSIBLE, "DataPathDown", english.Sentence(err.Error()))
	case device.Failure != "":
		addProblem(h, spec.VolumeHealthErrorType_INACCESSIBLE, "DeviceFailed", english.Sentence(device.Failure))
	default:
		current, err := n.attachment(ctx, v)
		if err != nil && !isRefused(err) {
			return nil, err
		}
		if !current.SameAttachment(device.Request) {
			addProblem(h, spec.VolumeHealthErrorType_INACCESSIBLE, "Fenced", fmt.Sprintf("Node %s was fenced off volume %s.", n.NodeID, v.Name))
		} else if failure := deviceFailure(device.Path); failure != "" {
			addProblem(h, spec.VolumeHealthErrorType_INACCESSIBLE, "FileSystemFailed",
				fmt.Sprintf("%s Delete the pods that use volume %s on node %s.", english.Sentence(failure), v.Name, n.NodeID))
		}
	}
	return &spec.NodeGetVolumeHealthResponse{VolumeHealth: h}, nil
}

// NodeGetStorageHealth reports whether this node can map volumes and reach the cluster.
func (n *node) NodeGetStorageHealth(ctx context.Context, _ *spec.NodeGetStorageHealthRequest) (*spec.NodeGetStorageHealthResponse, error) {
	reply := &spec.NodeGetStorageHealthResponse{}
	report := func(reason string, err error) {
		if err != nil {
			reply.BackendHealth = append(reply.BackendHealth, &spec.NodeGetStorageHealthResponse_StorageBackendHealth{
				Status: spec.StorageHealthErrorType_STORAGE_UNREACHABLE, Reason: reason, Message: english.Sentence(err.Error())})
		}
	}
	report("DataPathDown", n.DataPath.Check(ctx))
	_, err := n.Admin.Volume(ctx, "/")
	report("ClusterUnreachable", err)
	return reply, nil
}
