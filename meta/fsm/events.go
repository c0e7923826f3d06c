package fsm

import (
	"bytes"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
)

// Limits of the log of events. It takes at most 20 MB, and usually 2 MB.
const (
	// MaxEvents is how many events are kept. The oldest go first.
	MaxEvents = 10_000
	// MaxEventsOfTenant is how many of them one tenant can cause.
	MaxEventsOfTenant = MaxEvents / 10
	// MaxEventBytes bounds an event's record.
	MaxEventBytes = 2 << 10
	// MaxStanding is how many conditions are kept as standing.
	MaxStanding = 4096
	// maxReceivers is how many receivers of events are known.
	maxReceivers = 16
)

// Events calls f for the events with numbers above after, ascending, until f returns false.
func (v *View) Events(after uint64, f func(*fsmpb.Event) bool) {
	c := v.events.Cursor()
	for k, val := c.Seek(nodeKey(after + 1)); k != nil && f(v.event(k, val)); k, val = c.Next() {
	}
}

// LastEvents calls f for all events, the newest first, until f returns false.
func (v *View) LastEvents(f func(*fsmpb.Event) bool) {
	c := v.events.Cursor()
	for k, val := c.Last(); k != nil && f(v.event(k, val)); k, val = c.Prev() {
	}
}

func (v *View) event(key, value []byte) *fsmpb.Event {
	e := &fsmpb.Event{}
	if err := proto.Unmarshal(value, e); err != nil {
		v.fail(fmt.Errorf("event %x: %w: %v", key, ErrCorrupt, err))
	}
	return e
}

// LastEvent returns the highest number of an event, 0 if there was none.
func (v *View) LastEvent() uint64 { return number(v.cluster.Get(lastEventKey)) }

// StandingConditions returns the conditions that hold as far as the events say.
func (v *View) StandingConditions() (out []*fsmpb.StandingCondition) {
	for _, key := range keysWith(v.conditions, nil) {
		s := &fsmpb.StandingCondition{}
		if v.getMessage(v.conditions, key, s) {
			out = append(out, s)
		}
	}
	return out
}

// Delivered returns the number of the last event that a receiver has got.
func (v *View) Delivered(to string) uint64 { return number(v.delivered.Get([]byte(to))) }

// eventTable has the events, the standing conditions, and the positions of their receivers.
type eventTable struct{ tx *txn }

// record appends events. It refuses the whole command if that would exceed a limit.
func (log eventTable) record(c *fsmpb.RecordEvents) error {
	for _, check := range []func(*fsmpb.RecordEvents) error{checkEventsIn, log.checkConditionsIn, log.checkDeliveredIn} {
		if err := check(c); err != nil {
			return err
		}
	}
	numbers := make([]uint64, len(c.Events))
	for i, e := range c.Events {
		numbers[i] = log.append(proto.CloneOf(e))
	}
	for _, s := range c.Ended {
		log.tx.delete(log.tx.conditions, conditionKey(s))
	}
	for _, s := range c.Began {
		log.stand(proto.CloneOf(s), numbers)
	}
	for _, d := range c.Delivered {
		log.tx.put(log.tx.delivered, []byte(d.To), nodeKey(max(d.Upto, number(log.tx.delivered.Get([]byte(d.To))))))
	}
	return nil
}

// append gives an event its number. It removes the event that this one replaces, and the oldest one
// if there are too many.
func (log eventTable) append(e *fsmpb.Event) uint64 {
	kept := number(log.tx.cluster.Get(eventsKey))
	if replaced := nodeKey(e.Number); log.tx.events.Get(replaced) != nil {
		log.tx.delete(log.tx.events, replaced)
		kept--
	}
	if surplus := log.surplus(e.Tenant); surplus != nil {
		log.tx.delete(log.tx.events, surplus)
		kept--
	}
	if kept == MaxEvents {
		oldest, _ := log.tx.events.Cursor().First()
		log.tx.delete(log.tx.events, slices.Clone(oldest))
		kept--
	}
	e.Number = log.tx.count(lastEventKey)
	log.tx.putMessage(log.tx.events, nodeKey(e.Number), e)
	log.tx.put(log.tx.cluster, eventsKey, nodeKey(kept+1))
	return e.Number
}

// surplus returns the key of a tenant's oldest event if it has its full share, and else nil.
func (log eventTable) surplus(tenant string) (oldest []byte) {
	if tenant == "" {
		return nil
	}
	field, _ := proto.Marshal(&fsmpb.Event{Tenant: tenant}) // it has been decoded, so it is valid
	c, count, e := log.tx.events.Cursor(), 0, &fsmpb.Event{}
	for key, record := c.First(); key != nil && count < MaxEventsOfTenant; key, record = c.Next() {
		if !bytes.Contains(record, field) || !log.tx.getMessage(log.tx.events, key, e) || e.Tenant != tenant {
			continue
		}
		if count++; oldest == nil {
			oldest = slices.Clone(key)
		}
	}
	if count < MaxEventsOfTenant {
		return nil
	}
	return oldest
}

// stand keeps a condition. The events that the command has appended have these numbers.
func (log eventTable) stand(s *fsmpb.StandingCondition, numbers []uint64) {
	before := &fsmpb.StandingCondition{}
	log.tx.getMessage(log.tx.conditions, conditionKey(s), before)
	if s.Event != 0 {
		s.Event = numbers[s.Event-1]
	} else {
		s.Event = before.Event
	}
	log.tx.putMessage(log.tx.conditions, conditionKey(s), s)
}

func conditionKey(s *fsmpb.StandingCondition) []byte {
	return []byte(s.Code + "\x00" + s.Kind + "\x00" + s.Object)
}

func checkEventsIn(c *fsmpb.RecordEvents) error {
	for _, e := range c.Events {
		if n := proto.Size(e); n > MaxEventBytes || !printable(e.Code) {
			return fmt.Errorf("event %q (%d bytes) must have a code and must not exceed %d bytes: %w", shorten(e.Code), n, MaxEventBytes, ErrInvalid)
		}
	}
	return nil
}

func (log eventTable) checkConditionsIn(c *fsmpb.RecordEvents) error {
	for _, s := range c.Began {
		if n := proto.Size(s); n > MaxEventBytes || !printable(s.Code) || s.Event > uint64(len(c.Events)) {
			return fmt.Errorf("invalid condition %q (%d bytes, event %d of %d): %w", shorten(s.Code), n, s.Event, len(c.Events), ErrInvalid)
		}
	}
	if len(c.Began) > 0 && len(keysWith(log.tx.conditions, nil))+len(c.Began) > MaxStanding {
		return fmt.Errorf("more than %d conditions: %w", MaxStanding, ErrInvalid)
	}
	return nil
}

func (log eventTable) checkDeliveredIn(c *fsmpb.RecordEvents) error {
	for _, d := range c.Delivered {
		if !printable(d.To) || log.tx.delivered.Get([]byte(d.To)) == nil && len(keysWith(log.tx.delivered, nil)) >= maxReceivers {
			return fmt.Errorf("receiver %q is invalid or exceeds the maximum of %d receivers: %w", shorten(d.To), maxReceivers, ErrInvalid)
		}
	}
	return nil
}

// checkEvents checks the log of events and what stands.
func (v *View) checkEvents() error {
	kept, last := uint64(0), v.LastEvent()
	v.Events(0, func(e *fsmpb.Event) bool {
		kept++
		return e.Number <= last
	})
	if counted := number(v.cluster.Get(eventsKey)); kept != counted || kept > MaxEvents {
		return fmt.Errorf("found %d events up to number %d, but the recorded count is %d: %w", kept, last, counted, ErrCorrupt)
	}
	for _, s := range v.StandingConditions() {
		if v.conditions.Get(conditionKey(s)) == nil || s.Event > last {
			return fmt.Errorf("condition %q refers to event %d, but the last event is %d: %w", s.Code, s.Event, last, ErrCorrupt)
		}
	}
	return nil
}
