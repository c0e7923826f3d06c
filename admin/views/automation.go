package views

import (
	"cmp"
	"encoding/hex"
	"strconv"
	"strings"
	"time"

	"pstorage/meta/metapb"
)

// APIToken is a bearer token of the REST API, without its secret.
type APIToken struct {
	ID        string     `json:"id"` // differs from that of an earlier token of the same name
	Name      string     `json:"name"`
	Role      string     `json:"role"`                // viewer, provisioner or admin
	Directory string     `json:"directory,omitempty"` // empty: the token is not confined
	Expires   *time.Time `json:"expires,omitempty"`
	Expired   bool       `json:"expired"`
	Created   time.Time  `json:"created"`
	Creator   string     `json:"creator"` // the host, and the console user if there was one

	// Events up to the number EventsAfter, or before EventsSince, can be about an earlier directory of
	// the same name.
	EventsAfter uint64    `json:"-"`
	EventsSince time.Time `json:"-"`
}

// NewAPIToken converts an API token to its view.
func NewAPIToken(t *metapb.ApiToken) APIToken {
	return APIToken{ID: hex.EncodeToString(t.GetId()), Name: t.GetName(), Role: t.GetRole(), Directory: strings.TrimPrefix(t.GetDirectory(), "/"),
		Expires: optionalTime(t.GetExpiresUnix()), Expired: t.GetExpired(), Created: Time(t.GetCreatedUnix()), Creator: t.GetCreator(),
		EventsAfter: t.GetEventsAfter(), EventsSince: time.UnixMilli(t.GetEventsSinceUnixMs())}
}

// Expiry returns when the token expires, in UTC, or that it has expired.
func (t APIToken) Expiry() string {
	switch {
	case t.Expired:
		return "expired"
	case t.Expires == nil:
		return "never"
	}
	return t.Expires.Format(time.DateTime)
}

// States of tasks.
const (
	TaskPending   = "pending"
	TaskRunning   = "running"
	TaskSucceeded = "succeeded"
	TaskFailed    = "failed"
	TaskCanceled  = "canceled"
)

// Kinds of tasks that empty a chunk server or a host. Their start is not recorded.
const (
	TaskRelease = "release"
	TaskDrain   = "drain"
)

// Task is long work that the cluster does in the background.
type Task struct {
	ID         string     `json:"id"`
	Kind       string     `json:"kind"` // flatten, backup, restore, release, drain, or a kind of scheduled work
	Volume     string     `json:"volume"`
	VolumeUUID string     `json:"volume_uuid"`
	State      string     `json:"state"`
	Done       uint64     `json:"done"`            // in chunks for a flattening, otherwise in bytes
	Total      uint64     `json:"total"`           // an upper bound; 0: not known yet
	Error      string     `json:"error,omitempty"` // why it has failed, or why it is being retried
	ErrorCode  string     `json:"error_code,omitempty"`
	Token      string     `json:"token,omitempty"` // the API token that started it
	TokenID    string     `json:"token_id,omitempty"`
	Created    time.Time  `json:"created"`
	Finished   *time.Time `json:"finished,omitempty"`

	Title string `json:"title"`
	// Scheduled work comes from a schedule or a mirror. It is listed only until it has succeeded.
	Scheduled  bool   `json:"scheduled,omitempty"`
	Host       string `json:"host,omitempty"` // that runs it
	Repository string `json:"repository,omitempty"`
	Backup     string `json:"backup,omitempty"` // VOLUME@ID: the one to restore, or the only one created
	Output     string `json:"output,omitempty"` // warnings, and then the result
	Left       uint64 `json:"left,omitempty"`   // chunks of a release, or resources of a drain
}

// NewTask converts a task to its view.
func NewTask(t *metapb.Task) Task {
	view := Task{ID: strconv.FormatUint(t.GetId(), 10), Kind: t.GetKind(), Volume: strings.TrimPrefix(t.GetPath(), "/"),
		State: strings.ToLower(t.GetState().String()), Done: t.GetDone(), Total: t.GetTotal(), Error: t.GetError(), ErrorCode: t.GetErrorCode(),
		Token: t.GetToken(), TokenID: hex.EncodeToString(t.GetTokenId()), Created: Time(t.GetCreatedUnix()), Finished: optionalTime(t.GetFinishedUnix()),
		Host: t.GetHost(), Repository: t.GetRepository(), Backup: t.GetBackup(), Output: t.GetOutput()}
	if len(t.GetVolume()) > 0 { // a directory has none, and a restore only after its success
		view.VolumeUUID = UUIDText(t.GetVolume())
	}
	view.Title = view.Kind + " " + cmp.Or(view.Volume, "/")
	return view
}

// Progress returns how much of the work is done, as a percentage, or how much is left.
func (t Task) Progress() string {
	if t.State == TaskSucceeded {
		return "100%"
	}
	if t.Left > 0 {
		return strconv.FormatUint(t.Left, 10) + " left"
	}
	return strconv.FormatUint(min(t.Done*100/max(t.Total, 1), 99), 10) + "%"
}

// Outcome describes a task after a request to cancel it.
func (t Task) Outcome() string {
	if t.State == TaskCanceled {
		return "canceled task " + t.ID
	}
	return "task " + t.ID + " has already " + t.State
}

func optionalTime(unix int64) *time.Time {
	if unix == 0 {
		return nil
	}
	return new(Time(unix))
}
