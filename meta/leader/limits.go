package leader

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/expiry"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/review"
	"pstorage/meta/monitoring/health"
)

// refusalAge is how long a quota counts as reached after it has refused a request, although some of
// it is left.
const refusalAge = time.Minute

// quotaRefusals has, by folder, the last request that its quota has refused.
type quotaRefusals struct {
	mu   sync.Mutex
	last map[string]quotaRefusal
}

type quotaRefusal struct {
	at   time.Time
	left uint64 // bytes of the quota
}

// note takes the outcome of a command.
func (r *quotaRefusals) note(err error) {
	q, refused := errors.AsType[*fsm.QuotaError](err)
	if !refused {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last == nil {
		r.last = map[string]quotaRefusal{}
	}
	maps.DeleteFunc(r.last, func(_ string, old quotaRefusal) bool { return time.Since(old.at) > refusalAge })
	r.last[q.Path] = quotaRefusal{time.Now(), q.Limit - min(q.Used, q.Limit)}
}

// lately tells whether a folder's quota has refused a request, and has no more left than then.
func (r *quotaRefusals) lately(path string, left uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	last, known := r.last[path]
	return known && time.Since(last.at) <= refusalAge && left <= last.left
}

// quotas reports the quotas that are reached. It omits those that a tenant can set, because each
// would be an event of the cluster.
func (l *Leader) quotas(v *fsm.View, add func(health.Condition)) {
	tokens := sync.OnceValue(v.APITokens)
	v.Each(fsm.Limited, func(id uint64, n *fsmpb.Node) bool {
		path := v.Path(id)
		maySet := func(t *fsmpb.ApiToken) bool {
			return t.Role == fsm.RoleAdmin && t.Directory != "" && strings.HasPrefix(path, t.Directory+"/")
		}
		if c, reached := l.quota(path, n.Quota); reached && !slices.ContainsFunc(tokens(), maySet) {
			add(c)
		}
		return true
	})
}

// quota returns the condition of a directory whose quota is nearly or fully used up, or has
// refused a request recently.
func (l *Leader) quota(path string, q *fsmpb.Quota) (_ health.Condition, reached bool) {
	c := health.Condition{Code: catalog.QuotaReached, Kind: health.Folder,
		Object: path}
	if path != "/" {
		c.Object = strings.TrimPrefix(path, "/")
	}
	switch {
	case q.Used >= q.Limit:
		c.What = "{has|have} reached the quota, so volumes cannot be created or grown there"
	case l.quotaRefusals.lately(path, q.Limit-q.Used):
		c.What = "the quota recently prevented a volume from being created or grown"
	case expiry.Near(q.Used, q.Limit):
		c.Code, c.What, c.Advice = catalog.LimitNear, "{has|have} less than 10% of the quota left", catalog.QuotaReached.Row().Remedy
	}
	return c, c.What != ""
}

// fullServers reports the chunk servers that take no new replicas for lack of room.
func (l *Leader) fullServers(v *fsm.View, add func(health.Condition)) {
	for id, s := range l.sessions.Fleet(v, config.Parse(v.Config())) {
		if s.Active && !s.Leaving && s.Free == 0 {
			add(health.Condition{Code: catalog.ChunkServerFull, Kind: health.ChunkServer, Object: number(id),
				What:   "{is|are} full, and cannot store new data",
				Advice: "check whether other files use up the disk's space or inodes (df, df -i, du); otherwise, " + review.SpaceAdvice(v)})
		}
	}
}
