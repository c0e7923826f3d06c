package sim

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/anishathalye/porcupine"
)

// A history has the clients' requests to volumes, and the answers. It is checked for each sector:
// there must be an order of its requests in which every read returns the last write before it
// (linearizability). A write that failed or was never answered may take effect at any time after it
// was sent, or not at all.
//
// Losses of power add to that. Values written since the last successful flush began are volatile.
// If all replicas of a chunk that could have them lose power (losses.go says when), the sector goes
// back to any one of these values, or to the one before them. A successful flush promises that this
// has not happened to writes of its own user, if the user has had the volume open since then. A
// flush that fails because of such a loss takes the promise back (R9loss).

//
// What a snapshot shows is a read at some moment while it was taken, and is flushed then (R11).

type kind uint8

const (
	read kind = iota
	write
	flush
	loss
	told         // a flush that failed because writes are lost
	snapshotRead // a block as a snapshot shows it
)

// sector names a sector of a volume.
type sector struct {
	volume int
	number int64
}

// op is a request. ids has the value of each sector, or a single value if all are the same.
type op struct {
	kind    kind
	client  int
	user    int // number of the user
	volume  int
	first   int64 // sector
	count   int64
	ids     []uint64
	moment  *moment // of a snapshot
	durable bool    // the write is flushed when it completes
	atomic  bool    // the write takes effect as a whole
	call    int64   // clock
	ret     int64   // clock; 0: it has not succeeded
	fenced  int64   // clock when its user was fenced; 0: never
}

type history struct {
	mu     sync.Mutex
	clock  int64
	ids    uint64
	ops    []*op
	fenced map[int]int64 // by user: when its writes ceased to take effect
}

// begin records that a request was sent. A write gets its value.
func (h *history) begin(o *op) *op {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clock++
	o.call = h.clock
	if o.kind == write && o.ids == nil {
		h.ids++
		o.ids = []uint64{h.ids}
	}
	h.ops = append(h.ops, o)
	return o
}

// end records that a request has succeeded.
func (h *history) end(o *op) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clock++
	o.ret = h.clock
}

// endTold records that a flush has failed because writes are lost. It returns false if none could
// be.
func (h *history) endTold(o *op) bool {
	h.end(o)
	h.mu.Lock()
	defer h.mu.Unlock()
	o.kind = told
	return slices.ContainsFunc(h.ops, func(l *op) bool { return l.kind == loss && l.volume == o.volume })
}

// fence records that no write of a user may take effect from now on (R19).
func (h *history) fence(user int) {
	now := h.tick()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.fenced == nil {
		h.fenced = map[int]int64{}
	}
	h.fenced[user] = now
}

// applyFences gives the writes of fenced users their deadlines, and reports those that have
// succeeded although they began too late.
func (h *history) applyFences() (wrong []string) {
	for _, o := range h.ops {
		if o.fenced = h.fenced[o.user]; o.kind == write && o.fenced != 0 && o.call > o.fenced && o.ret != 0 {
			wrong = append(wrong, fmt.Sprintf("volume %d, sector %d: client %d has written after it was fenced", o.volume, o.first, o.client))
		}
	}
	return wrong
}

// tick advances the clock and returns the new time.
func (h *history) tick() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clock++
	return h.clock
}

// lose records that all replicas of a range have lost their volatile values, at some moment since
// begun.
func (h *history) lose(volume int, first, count, begun int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clock++
	h.ops = append(h.ops, &op{kind: loss, client: -1, volume: volume, first: first, count: count, call: begun, ret: h.clock})
}

// hasLosses reports whether unflushed writes may have been lost at any time.
func (h *history) hasLosses() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.ops, func(o *op) bool { return o.kind == loss })
}

// size returns how many reads and writes have succeeded.
func (h *history) size() (reads, writes int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, o := range h.ops {
		switch {
		case o.ret == 0:
		case o.kind == read:
			reads++
		case o.kind == write:
			writes++
		}
	}
	return reads, writes
}

func (o *op) id(sector int64) uint64 {
	if len(o.ids) == 1 {
		return o.ids[0]
	}
	return o.ids[sector-o.first]
}

// input and output are those of the register's model.
type input struct {
	kind    kind
	id      uint64
	durable bool
	user    int // 0: the write has not succeeded
}

// register is the state of a sector: the values that it may have now, and those that it goes back
// to when power is lost, both sorted; the last value written; and the user whose flush covers it,
// if any.
type register struct {
	now, volatile, last string
	user                int
}

const zero = "\x00"

// value returns a value as a rune. porcupine compares states with ==, so a set of values has to be
// a string. A run has fewer values than there are runes below the surrogates.
func value(id uint64) string { return string(rune(id)) }

func with(set, id string) string {
	if strings.Contains(set, id) {
		return set
	}
	runes := append([]rune(set), []rune(id)...)
	slices.Sort(runes)
	return string(runes)
}

var model = porcupine.Model{
	Init: func() any { return register{now: zero, volatile: zero} },
	Step: func(state, in, out any) (bool, any) {
		r, i := state.(register), in.(input)
		switch i.kind {
		case write:
			id := value(i.id)
			if r.now, r.volatile = id, with(r.volatile, id); i.durable {
				r.volatile = id
			}
			r.last, r.user = id, i.user
		case read:
			id := value(out.(uint64))
			if !strings.Contains(r.now, id) {
				return false, state
			}
			r.now = id
		case snapshotRead:
			id := value(out.(uint64))
			if !strings.Contains(r.now, id) {
				return false, state
			}
			r.now, r.volatile = id, id
		case flush:
			if i.user != 0 && r.user == i.user {
				r.now = r.last
			}
			r.volatile = r.now
		case told:
			r.user = 0
		case loss:
			r.now = r.volatile
		}
		return true, r
	},
	DescribeOperation: func(in, out any) string {
		i := in.(input)
		return fmt.Sprintf("%v %d %v", []string{"read", "write", "flush", "power lost", "told", "in a snapshot"}[i.kind], i.id, out)
	},
}

// bySector sorts the requests by the sectors that they touch. Flushes and losses count for all
// sectors of their range that were written.
func (h *history) bySector() map[sector][]*op {
	out := map[sector][]*op{}
	lossy := map[sector]bool{}
	for _, o := range h.ops {
		if o.kind == read && o.ret != 0 || o.kind == write || o.kind == snapshotRead {
			for n := o.first; n < o.first+o.count; n++ {
				out[sector{o.volume, n}] = append(out[sector{o.volume, n}], o)
			}
		}
	}
	for _, o := range h.ops {
		for s := range out {
			if o.kind == loss && o.covers(s) {
				out[s] = append(out[s], o)
				lossy[s] = true
			}
		}
	}
	for _, o := range h.ops {
		for s := range lossy {
			if (o.kind == flush || o.kind == told) && o.ret != 0 && o.covers(s) {
				out[s] = append(out[s], o)
			}
		}
	}
	return out
}

func (o *op) covers(s sector) bool {
	return o.volume == s.volume && (o.kind == flush || o.kind == told || o.first <= s.number && s.number < o.first+o.count)
}

// narrow makes sure that all snapshots of one moment are read at a single moment: one after the
// beginning of every write that any of them shows. So they must also have each write that had ended
// before such a write began, in any sector and volume.
func (h *history) narrow() {
	type written struct {
		volume int
		id     uint64
	}
	begun := map[written]int64{}
	for _, o := range h.ops {
		if o.kind == write && len(o.ids) == 1 && !recurs(o.ids[0]) {
			begun[written{o.volume, o.ids[0]}] = o.call
		}
	}
	for _, o := range h.ops {
		for _, id := range o.ids {
			if o.kind == snapshotRead {
				o.moment.call = max(o.moment.call, begun[written{o.volume, id}])
			}
		}
	}
	for _, o := range h.ops {
		if o.kind == snapshotRead {
			o.call = o.moment.call
		}
	}
}

// check returns a sentence for each sector whose history has no valid order.
func (h *history) check() (wrong []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.narrow()
	wrong = h.applyFences()
	for s, ops := range h.bySector() {
		if !porcupine.CheckOperations(model, operations(s, ops)) {
			wrong = append(wrong, fmt.Sprintf("volume %d, sector %d (block %d): no order explains what was read:\n%s", s.volume, s.number,
				s.number/8, describe(s, ops)))
		}
	}
	slices.Sort(wrong)
	return append(h.torn(), wrong...)
}

// operations returns the requests of a sector in porcupine's form. It leaves out writes that did
// not succeed and were never read, as they explain nothing.
func operations(s sector, ops []*op) (out []porcupine.Operation) {
	seen := map[uint64]bool{}
	for _, o := range ops {
		if o.kind == read || o.kind == snapshotRead {
			seen[o.id(s.number)] = true
		}
	}
	for _, o := range ops {
		p := porcupine.Operation{ClientId: o.client, Call: o.call, Return: o.ret, Input: input{kind: o.kind, user: o.user}}
		switch o.kind {
		case write:
			id := o.id(s.number)
			if o.ret == 0 {
				p.Return = math.MaxInt64
				if o.fenced != 0 && !recurs(id) { // a recurring value that was read need not be this write's
					p.Return = o.fenced
				}
				if !seen[id] || p.Return < p.Call {
					continue
				}
			}
			i := input{kind: write, id: id}
			if o.ret != 0 {
				i.durable, i.user = o.durable, o.user
			}
			p.Input = i
		case read, snapshotRead:
			p.Output = o.id(s.number)
		}
		out = append(out, p)
	}
	return out
}

// describe lists the history of a sector, in the order of the calls.
func describe(s sector, ops []*op) string {
	ops = slices.SortedFunc(slices.Values(ops), func(a, b *op) int { return int(a.call - b.call) })
	var out strings.Builder
	for _, o := range ops {
		what := map[kind]string{read: "read", write: "write", flush: "flush", loss: "power lost",
			told: "flush that fails: writes are lost", snapshotRead: "in a snapshot"}[o.kind]
		if o.kind <= write || o.kind == snapshotRead {
			what += fmt.Sprint(" ", o.id(s.number))
		}
		if o.durable {
			what += " durably"
		}
		end := fmt.Sprint(o.ret)
		if o.ret == 0 {
			end = "?"
		}
		fmt.Fprintf(&out, "    [%d %s] client %d: %s\n", o.call, end, o.client, what)
	}
	return out.String()
}
