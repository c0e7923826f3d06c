package csi

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	spec "github.com/container-storage-interface/spec/lib/go/csi"

	"pstorage/admin"
	"pstorage/admin/attr"
	"pstorage/admin/views"
)

const (
	defaultDirectory = "csi"

	// acceptWeaker is the parameter that allows an encoding which survives fewer failures than the
	// replicas.
	acceptWeaker = "accept-weaker-encoding"

	// sidecarPrefix begins the parameters that Kubernetes' sidecars add to those of a class.
	sidecarPrefix = "csi.storage.k8s.io/"
)

// sidecarLabels says which of the sidecars' parameters become labels.
var sidecarLabels = map[string]string{
	"pvc/name": "claim", "pvc/namespace": "namespace",
	"volumesnapshot/name": "snapshot", "volumesnapshot/namespace": "namespace",
	"volumegroupsnapshot/name": "group-snapshot", "volumegroupsnapshot/namespace": "namespace",
}

// class holds the parameters of a storage class.
type class struct {
	directory  string
	attributes attr.Values
	labels     views.Labels
	weaker     bool // acceptWeaker
}

// splitParameters separates the labels from the parameters that an administrator has set.
func splitParameters(parameters map[string]string) (labels views.Labels, rest map[string]string) {
	labels, rest = views.Labels{}, map[string]string{}
	for key, value := range parameters {
		if name, added := strings.CutPrefix(key, sidecarPrefix); !added {
			rest[key] = value
		} else if label := sidecarLabels[name]; label != "" {
			labels[DriverName+"/"+label] = value
		}
	}
	return labels, rest
}

// parseClass validates the parameters of a volume. The mutable ones take precedence.
func parseClass(parameters, mutable map[string]string) (class, error) {
	labels, rest := splitParameters(parameters)
	c := class{directory: strings.Trim(cmp.Or(rest["directory"], defaultDirectory), "/"), attributes: rest, labels: labels}
	delete(rest, "directory")
	weaker, err := takeConsent(rest)
	if err = cmp.Or(err, checkAttributes(c.attributes, false)); err != nil {
		return c, err
	}
	changes, err := parseMutable(mutable)
	maps.Copy(c.attributes, changes.Values)
	c.weaker = weaker || changes.AcceptWeaker
	return c, err
}

// parseMutable validates the parameters that can change after a volume is created.
func parseMutable(parameters map[string]string) (admin.AttributeOptions, error) {
	_, rest := splitParameters(parameters)
	weaker, err := takeConsent(rest)
	return admin.AttributeOptions{Values: rest, AcceptWeaker: weaker}, cmp.Or(err, checkAttributes(rest, true))
}

// takeConsent removes the parameter acceptWeaker, and returns its value.
func takeConsent(parameters map[string]string) (bool, error) {
	value, found := parameters[acceptWeaker]
	delete(parameters, acceptWeaker)
	if found && value != "true" && value != "false" {
		return false, invalidf("invalid %s %q: must be true or false", acceptWeaker, value)
	}
	return value == "true", nil
}

func checkAttributes(values attr.Values, mutable bool) error {
	var allowed []string
	if !mutable {
		allowed = append(allowed, "directory")
	}
	for _, a := range attr.Table {
		if a.Name != "multi-attach" && (!a.Fixed || !mutable) { // multi-attach would admit hosts that are not attached
			allowed = append(allowed, a.Name)
		}
	}
	allowed = append(allowed, acceptWeaker)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if !slices.Contains(allowed, name) {
			return invalidf("unsupported parameter %q: the parameters are %s", name, strings.Join(allowed, ", "))
		}
	}
	if _, err := values.Proto(); err != nil {
		return invalidf("%w", err)
	}
	return nil
}

// checkCapability returns an error unless volumes can be used in this way.
func checkCapability(c *spec.VolumeCapability) error {
	if c.GetAccessType() == nil || c.GetAccessMode().GetMode() == spec.VolumeCapability_AccessMode_UNKNOWN {
		return invalidf("a volume capability with an access type and an access mode is required")
	}
	if fsType := c.GetMount().GetFsType(); fsType != "" && fileSystems[fsType] == nil {
		return invalidf("unsupported file system %q: use ext4 or xfs", fsType)
	}
	switch mode := c.GetAccessMode().GetMode(); {
	case mode == spec.VolumeCapability_AccessMode_MULTI_NODE_SINGLE_WRITER || mode > spec.VolumeCapability_AccessMode_SINGLE_NODE_MULTI_WRITER:
		return invalidf("unsupported access mode %v", mode)
	case mode == spec.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER && c.GetBlock() == nil:
		return invalidf("ReadWriteMany requires a raw block volume, because ext4 and XFS are corrupted if several nodes mount them")
	}
	return nil
}

func checkCapabilities(all []*spec.VolumeCapability) error {
	for _, c := range all {
		if err := checkCapability(c); err != nil {
			return err
		}
	}
	return nil
}

func isMultiNode(c *spec.VolumeCapability) bool {
	mode := c.GetAccessMode().GetMode()
	return mode == spec.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER || mode == spec.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY
}

func isReaderOnly(c *spec.VolumeCapability) bool {
	mode := c.GetAccessMode().GetMode()
	return mode == spec.VolumeCapability_AccessMode_SINGLE_NODE_READER_ONLY || mode == spec.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY
}
