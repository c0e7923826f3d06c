// Package budget raises the conditions for what the cluster's metadata can run out of: credentials
// with an end date, and records with a maximum count.
package budget

import (
	"encoding/hex"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/expiry"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
)

// notice is how long before its end a credential is reported, at most.
const notice = 30 * 24 * time.Hour

// Credential is something with an end date that only an administrator can renew.
type Credential struct {
	Kind, Object string
	Part         string // what expires, with its article, unless that is the object itself
	Start, End   time.Time
	Remedy       string
}

// Report adds the credential's condition from shortly before its end.
func (c Credential) Report(add func(health.Condition)) {
	now := time.Now()
	if !expiry.Due(c.Start, c.End, now, notice) {
		return
	}
	found := health.Condition{Code: catalog.CredentialExpires, Kind: c.Kind, Object: c.Object,
		What: expiry.Describe(c.End, now), Advice: c.Remedy}
	if c.Part != "" {
		found.What = "{has|have} " + c.Part + " that " + found.What
	}
	if !now.Before(c.End) {
		found.Step = 1
	}
	add(found)
}

// Tokens is a health.Source for API tokens and reusable join tokens. One-time tokens are meant to
// expire, and so is a reusable one with which no host has joined.
func Tokens(v *fsm.View, add func(health.Condition)) {
	for _, t := range v.APITokens() {
		if t.Expires != 0 {
			Credential{Kind: health.APIToken, Object: t.Name, Start: time.Unix(t.Created, 0), End: time.Unix(t.Expires, 0),
				Remedy: "give its client a new token (api-token create), and revoke this one (api-token revoke)"}.Report(add)
		}
	}
	for _, t := range v.Tokens() {
		if t.Reusable && (t.Uses > 0 || time.Now().Unix() < t.Expires) {
			Credential{Kind: health.JoinToken, Object: hex.EncodeToString(t.Id), Start: time.Unix(t.Created, 0), End: time.Unix(t.Expires, 0),
				Remedy: "new CSI pods and other hosts that join with it will fail; give them a new token (make-token --reusable), " +
					"and revoke this one (revoke-token)"}.Report(add)
		}
	}
}
