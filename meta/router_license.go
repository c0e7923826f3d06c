package meta

import (
	"context"

	"pstorage/meta/events"
	"pstorage/meta/leader"
	"pstorage/meta/license"
	"pstorage/meta/metapb"
)

// licenseRouter passes requests about the license to the leader, as router does with others.
type licenseRouter struct {
	metapb.UnimplementedLicensesServer
	server *Server
}

func (r *licenseRouter) GetLicense(ctx context.Context, in *metapb.GetLicenseRequest) (*metapb.License, error) {
	return route(ctx, r.server, in, (*leader.Leader).GetLicense)
}

func (r *licenseRouter) SetLicense(ctx context.Context, in *metapb.SetLicenseRequest) (*metapb.License, error) {
	return route(ctx, r.server, in, (*leader.Leader).SetLicense)
}

func licenseEvent(req any) (none events.Event) {
	in, ok := req.(*metapb.SetLicenseRequest)
	if !ok {
		return none
	}
	if l, err := license.Parse(in.Text); err == nil {
		return event("license-changed", "license "+l.KeyNumber+" of provider "+l.Fingerprint()+" was loaded")
	}
	return event("license-changed", "the license was removed")
}
