package meta

import (
	"context"
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"pstorage/meta/fsm"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/requestid"
)

// tenantResultBytes is how many bytes of results a tenant may add at once, and again in each
// fsm.RequestRetention. It thus holds at most a quarter of the space for results.
const tenantResultBytes = fsm.MaxRequestBytes / 8

// tenantResults keeps a tenant from displacing the remembered results of other clients' calls,
// which could then not be repeated after a lost reply.
type tenantResults struct {
	mu      sync.Mutex
	budgets map[string]*rate.Limiter // by the tenant's path; full ones are dropped
}

// charge counts a result, even if that overdraws the budget.
func (r *tenantResults) charge(tenant string, bytes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.budgets[tenant] == nil {
		if r.budgets == nil {
			r.budgets = map[string]*rate.Limiter{}
		}
		maps.DeleteFunc(r.budgets, func(_ string, b *rate.Limiter) bool { return b.Tokens() >= tenantResultBytes })
		r.budgets[tenant] = rate.NewLimiter(rate.Limit(tenantResultBytes/fsm.RequestRetention.Seconds()), tenantResultBytes)
	}
	r.budgets[tenant].ReserveN(time.Now(), bytes)
}

func (r *tenantResults) isOverdrawn(tenant string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.budgets[tenant] != nil && r.budgets[tenant].Tokens() < 0
}

// chargedTenant returns the tenant whose budget pays for the result of a call, or "". The results
// of calls with an idempotency key are stored with that key.
func (c *call) chargedTenant(ctx context.Context) string {
	if len(c.terms.GetKey()) > 0 {
		return ""
	}
	return requestid.IncomingTenant(ctx)
}

// checkResults refuses a change of a tenant that has overdrawn its budget.
func (s *Server) checkResults(ctx context.Context) error {
	c, remembered := ctx.Value(callKey{}).(*call)
	if l := s.leader.Load(); !remembered || l == nil || !l.members.t.results.isOverdrawn(c.chargedTenant(ctx)) {
		return nil
	}
	return leader.Status(&fsm.TenantError{Reason: metapb.TenantRefusal_BUSY,
		Message: "the tenant has made too many changes in the last 10 minutes; try again in a second"})
}
