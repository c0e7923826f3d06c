package api

import "pstorage/admin"

// ExpiryConsent confirms a change that lets backups or snapshots expire.
type ExpiryConsent struct {
	Force bool `query:"force" doc:"Apply the change even if backups or snapshots expire. Without it, such a request is refused, and the error lists them."`
}

// check fails if something would expire without consent.
func (in ExpiryConsent) check(plan func() (*admin.ExpiryPlan, error)) error {
	if in.Force {
		return nil
	}
	p, err := plan()
	if err == nil && p.Loss() != "" {
		return problem(admin.Refused, "%s Set force=true to continue.", p.Loss())
	}
	return err
}
