package leader

import (
	"context"
	"fmt"
	"sync"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/license"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// licenseNotice is how long before its expiration a license is a warning.
const licenseNotice = 14 * 24 * time.Hour

// licensedData is how many bytes count against the license's capacity. Chunks count from their
// admission, before they are in the metadata, so the sum is read anew only at intervals.
type licensedData struct {
	mu    sync.Mutex
	bytes uint64
	until time.Time
}

// use returns what a license is compared with. mu is held.
func (d *licensedData) use(v *fsm.View) license.Use {
	if !time.Now().Before(d.until) {
		d.bytes, d.until = v.ChunkBytes(), time.Now().Add(time.Second)
	}
	_, id := v.Cluster()
	return license.Use{HWID: license.HWID(id), Now: time.Now(), Data: d.bytes}
}

func (d *licensedData) now(v *fsm.View) license.Use {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.use(v)
}

// admit counts new chunks of so many bytes, or returns errFull if the license does not allow them.
func (d *licensedData) admit(v *fsm.View, bytes uint64) error {
	l := v.License()
	if l == nil || bytes == 0 {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := l.AllowChunks(d.use(v), bytes); err != nil {
		return fmt.Errorf("%w: %v", errFull, err)
	}
	d.bytes += bytes
	return nil
}

// GetLicense describes the license, and names the cluster as licenses do.
func (l *Leader) GetLicense(context.Context, *metapb.GetLicenseRequest) (out *metapb.License, err error) {
	err = l.View(func(v *fsm.View) error { out = l.describeLicense(v); return nil })
	return out, Status(err)
}

func (l *Leader) describeLicense(v *fsm.View) *metapb.License {
	present := v.License()
	if present == nil {
		_, id := v.Cluster()
		return &metapb.License{Hwid: license.HWID(id)}
	}
	use := l.licensed.now(v)
	status, why := present.Status(use)
	return &metapb.License{Hwid: use.HWID, Text: present.Text, Status: string(status), Reason: why, Data: use.Data}
}

// SetLicense loads a license, or removes it.
func (l *Leader) SetLicense(ctx context.Context, in *metapb.SetLicenseRequest) (*metapb.License, error) {
	c := &fsmpb.SetLicense{Force: in.Force || in.Text == ""}
	var err error
	if in.Text != "" {
		err = l.View(func(v *fsm.View) error { return l.judgeLicense(v, in.Text, c) })
	}
	if err == nil {
		_, err = l.consensus.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetLicense{SetLicense: c}})
	}
	if err != nil {
		return nil, Status(err)
	}
	return l.GetLicense(ctx, nil)
}

// judgeLicense completes the command that loads a license. It refuses one that would stop writes at
// once, unless the present one does so already.
func (l *Leader) judgeLicense(v *fsm.View, text string, c *fsmpb.SetLicense) error {
	next, err := license.Parse(text)
	if err != nil {
		return err
	}
	present, use := v.License(), l.licensed.now(v)
	if err := next.MayReplace(present); err != nil && !c.Force {
		return fmt.Errorf("%w (use --force to load it anyway)", err)
	}
	if status, why := next.Status(use); status == license.Expired || status == license.Invalid {
		return fmt.Errorf("%w: %s is %s: it %s", license.ErrRefused, next.KeyNumber, status, why)
	}
	if err := next.AllowChunks(use, 0); err != nil && present.AllowChunks(use, 0) == nil && !c.Force {
		return fmt.Errorf("%w; writes to new chunks would fail (use --force to load it anyway)", err)
	}
	if c.Text = next.Text; present != nil {
		c.Replaces = present.Text
	}
	return nil
}

// allowReplicas refuses attributes with more replicas than the license allows.
func (l *Leader) allowReplicas(a *metapb.Attributes) error {
	if a.GetReplicasNorm() == 0 {
		return nil
	}
	return l.View(func(v *fsm.View) error { return v.License().AllowReplicas(a.ReplicasNorm) })
}

// licensedSettings returns the cluster's parameters, without the features that its license lacks.
func licensedSettings(v *fsm.View) config.Settings {
	set := config.Parse(v.Config())
	if l := v.License(); l != nil {
		set.Rebalance, set.ManualRecovery = set.Rebalance && l.AutoRebalance, !l.AutoRecovery
	}
	set.Rebalance = set.Rebalance && !fsm.ReviewOf(v).Pending() // a move would free no space
	return set
}

// licenseConditions reports a license that refuses new chunks, or soon will.
func (l *Leader) licenseConditions(v *fsm.View, add func(health.Condition)) {
	present := v.License()
	root, err := v.File(fsm.Root)
	if present == nil || err != nil {
		return
	}
	c := health.Condition{Code: catalog.LicenseLimit}
	use := l.licensed.now(v)
	status, why := present.Status(use)
	switch refused := present.AllowChunks(use, root.Policy.ChunkSize); {
	case refused != nil:
		c.Severity, c.Step, c.What = health.Blocked, 2, "writes to new chunks are "+refused.Error()
	case status == license.Graced:
		c.Step, c.What = 1, "license "+present.KeyNumber+" "+why
	case !present.Expiration.IsZero() && present.Expiration.Sub(use.Now) < licenseNotice:
		c.What = "license " + present.KeyNumber + " expires on " + present.Expiration.UTC().Format(time.DateOnly)
	default:
		return
	}
	add(c)
}
