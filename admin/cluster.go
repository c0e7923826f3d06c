package admin

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"pstorage/admin/views"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/monitoring/history"
)

// followInterval is how often FollowEvents asks for new events.
const followInterval = 500 * time.Millisecond

// Status returns the state of the cluster, with its clients and its last events.
func (c *Client) Status(ctx context.Context, events uint32) (views.Status, error) {
	reply, err := c.status(ctx, "get the cluster status", &metapb.StatusRequest{Clients: true, Events: events})
	if err != nil {
		return views.Status{}, err
	}
	return views.NewStatus(reply), nil
}

func (c *Client) status(ctx context.Context, what string, request *metapb.StatusRequest) (*metapb.StatusReply, error) {
	reply, err := callMeta(ctx, c, metapb.MetaClient.Status, request)
	return reply, c.Explain(what, err)
}

// Parameters returns all parameters of the cluster. It warns of values that have no effect.
func (c *Client) Parameters(ctx context.Context) (map[string]string, error) {
	return c.SetParameters(ctx, nil)
}

// SetParameters sets parameters and returns their values. An empty value restores the default.
func (c *Client) SetParameters(ctx context.Context, set map[string]string) (map[string]string, error) {
	reply, err := callMeta(ctx, c, metapb.MetaClient.SetConfig, &metapb.SetConfigRequest{Set: set})
	if err != nil {
		return nil, c.Explain("parameters", err)
	}
	values := reply.GetConfig()
	maps.DeleteFunc(values, func(name, _ string) bool { _, given := set[name]; return len(set) > 0 && !given })
	for _, name := range slices.Sorted(maps.Keys(reply.GetNotes())) {
		if value, shown := values[name]; shown {
			c.notify(Warning, "%s=%s: %s", name, value, reply.GetNotes()[name])
		}
	}
	return values, nil
}

// HistoryOptions select a part of the last day.
type HistoryOptions struct {
	Since      time.Time     // zero: all that is kept
	Step       time.Duration // of one sample; zero: the shortest that MaxSamples allows
	MaxSamples uint32
}

// History returns the load, latency, space and state of the last day, and a forecast.
func (c *Client) History(ctx context.Context, o HistoryOptions) (view *views.History, err error) {
	request := &metapb.GetHistoryRequest{MostSamples: o.MaxSamples, StepSeconds: uint32(o.Step / time.Second)}
	if o.Step != 0 && history.CheckStep(o.Step) != nil {
		return nil, Errorf(Invalid, "invalid step %v: %w", o.Step, history.ErrStep)
	}
	if !o.Since.IsZero() {
		request.SinceUnix = o.Since.Unix()
	}
	err = c.do(ctx, "history", func(ctx context.Context, conn *Conn) error {
		reply, err := conn.Client.GetHistory(ctx, request)
		if err == nil {
			view = views.NewHistory(reply)
		}
		return err
	})
	return view, err
}

// EventFilter selects events. The zero value selects all.
type EventFilter struct {
	Since    time.Time
	Severity string   // the lowest: info, warning or error
	Systems  []string // such as VOL or HA, in any case
	Last     uint32   // only this many of the newest
}

func (f EventFilter) request() (*metapb.ListEventsRequest, error) {
	request := &metapb.ListEventsRequest{Limit: f.Last}
	if f.Severity != "" {
		var err error
		if request.Least, err = events.ParseSeverity(f.Severity); err != nil {
			return nil, Errorf(Invalid, "invalid severity: %w", err)
		}
	}
	for _, s := range f.Systems {
		if !slices.Contains(events.Systems, strings.ToUpper(s)) {
			return nil, Errorf(Invalid, "invalid system %q: must be one of %s", s, strings.Join(events.Systems, ", "))
		}
		request.Systems = append(request.Systems, strings.ToUpper(s))
	}
	if !f.Since.IsZero() {
		request.SinceUnixMs = f.Since.UnixMilli()
	}
	return request, nil
}

// Events returns events of the cluster, the oldest first.
func (c *Client) Events(ctx context.Context, filter EventFilter) ([]views.Event, error) {
	request, err := filter.request()
	if err != nil {
		return nil, err
	}
	reply, err := c.listEvents(ctx, request)
	return views.NewEvents(reply.GetEvents()), err
}

// FollowEvents passes past and then new events to use, until ctx ends or use fails. Once the
// metadata servers have answered, it outlasts any outage of theirs.
func (c *Client) FollowEvents(ctx context.Context, filter EventFilter, use func([]views.Event) error) error {
	if use == nil {
		return errMissing("function")
	}
	request, err := filter.request()
	if err != nil {
		return err
	}
	for first := true; ctx.Err() == nil; first = false {
		reply, err := c.listEvents(ctx, request)
		switch {
		case ctx.Err() != nil, !first && CodeOf(err) == Unavailable:
		case err != nil:
			return err
		case reply.Last < request.After: // the metadata was recovered from an older state
			request.After, request.SinceUnixMs = 0, time.Now().Add(-time.Minute).UnixMilli()
		default:
			if err := use(views.NewEvents(reply.Events)); err != nil {
				return err
			}
			request.After, request.Limit = reply.Last, 0
		}
		_ = retry.Sleep(ctx, followInterval) // the loop checks the context
	}
	return nil
}

func (c *Client) listEvents(ctx context.Context, request *metapb.ListEventsRequest) (reply *metapb.ListEventsReply, err error) {
	err = c.do(ctx, "events", func(ctx context.Context, conn *Conn) (err error) {
		reply, err = conn.Events.ListEvents(ctx, request)
		return err
	})
	return reply, err
}
