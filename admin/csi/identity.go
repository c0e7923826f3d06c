package csi

import (
	"cmp"
	"context"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// identity is the identity service.
type identity struct {
	spec.UnimplementedIdentityServer
	Config
}

// GetPluginInfo implements spec.IdentityServer.
func (i identity) GetPluginInfo(context.Context, *spec.GetPluginInfoRequest) (*spec.GetPluginInfoResponse, error) {
	return &spec.GetPluginInfoResponse{Name: DriverName, VendorVersion: cmp.Or(i.Version, "unknown")}, nil
}

// GetPluginCapabilities describes the driver as a whole, whichever services this process runs.
func (identity) GetPluginCapabilities(context.Context, *spec.GetPluginCapabilitiesRequest) (*spec.GetPluginCapabilitiesResponse, error) {
	all := []*spec.PluginCapability{{Type: &spec.PluginCapability_VolumeExpansion_{
		VolumeExpansion: &spec.PluginCapability_VolumeExpansion{Type: spec.PluginCapability_VolumeExpansion_ONLINE}}}}
	for _, service := range []spec.PluginCapability_Service_Type{
		spec.PluginCapability_Service_CONTROLLER_SERVICE,
		spec.PluginCapability_Service_GROUP_CONTROLLER_SERVICE,
		spec.PluginCapability_Service_SNAPSHOT_METADATA_SERVICE,
	} {
		all = append(all, &spec.PluginCapability{Type: &spec.PluginCapability_Service_{Service: &spec.PluginCapability_Service{Type: service}}})
	}
	return &spec.GetPluginCapabilitiesResponse{Capabilities: all}, nil
}

// Probe does not check the cluster, because restarting the driver would not fix an outage.
func (identity) Probe(context.Context, *spec.ProbeRequest) (*spec.ProbeResponse, error) {
	return &spec.ProbeResponse{Ready: wrapperspb.Bool(true)}, nil
}
