package nbd

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"strings"

	"github.com/google/uuid"

	"pstorage/blockstore/block"
)

const (
	// maxQueries limits the queries in one option. No honest client has more than a few.
	maxQueries = 1024
	// maxContexts limits the contexts that a connection may select. Each of them is looked up for
	// every BLOCK_STATUS that does not name contexts.
	maxContexts = 16
)

// metaContext is a metadata context that a client has selected. Its id is its position among the
// selected ones, from 1 on.
type metaContext struct {
	name    string
	since   [16]byte      // the older state that the name refers to
	changes block.Changes // nil: it is base:allocation
}

// contextSet is a set of a connection's contexts, by position.
type contextSet uint32

const allContexts = contextSet(1<<maxContexts - 1)

func (s contextSet) has(place int) bool { return s>>place&1 != 0 }

// olderThan returns the name of the older state that a context compares the export with. ok is
// false if the context is of another kind.
func olderThan(context string) (older string, ok bool) {
	if older, ok = strings.CutPrefix(context, contextBitmap); !ok {
		older, ok = strings.CutPrefix(context, contextChanged)
	}
	return older, ok && older != ""
}

// matches reports whether a query of LIST_META_CONTEXT covers the context: it is the context's
// name, or a prefix of it that ends with a colon.
func matches(query, context string) bool {
	return query == context || strings.HasSuffix(query, ":") && strings.HasPrefix(context, query)
}

// listContexts lists the contexts that the queries ask for.
func (n *negotiation) listContexts(data []byte) error {
	export, queries, ok := n.parseContexts(data)
	if !ok {
		return nil
	}
	all := []string{contextAllocation}
	if len(queries) == 0 || slices.ContainsFunc(queries, func(q string) bool { return !strings.HasPrefix(q, "base:") }) {
		for _, older := range n.older(export) {
			all = append(all, contextBitmap+older.Name, contextChanged+older.Name)
		}
	}
	for _, name := range all {
		if len(queries) > 0 && !slices.ContainsFunc(queries, func(q string) bool { return matches(q, name) }) {
			continue
		}
		n.replyContext(0, name) // LIST_META_CONTEXT gives the id no meaning
		if len(n.out) < maxOptionData {
			continue
		}
		if err := n.send(); err != nil {
			return err
		}
	}
	n.reply(repAck, nil)
	return nil
}

// setContexts selects contexts for an export. The earlier selection was dropped before (next).
func (n *negotiation) setContexts(data []byte) {
	export, queries, ok := n.parseContexts(data)
	if !ok {
		return
	}
	for _, q := range queries {
		if len(n.selected) == maxContexts || slices.ContainsFunc(n.selected, func(c metaContext) bool { return c.name == q }) {
			continue
		}
		c, ok := n.find(export, q)
		if !ok {
			continue
		}
		n.selected = append(n.selected, c)
		n.replyContext(uint32(len(n.selected)), q)
	}
	if len(n.selected) > 0 {
		n.contextOf = export
	}
	n.reply(repAck, nil)
}

// find returns a context of the export. ok is false if the export has no such context.
func (n *negotiation) find(export, context string) (c metaContext, ok bool) {
	older, ok := olderThan(context)
	if !ok {
		return metaContext{name: context}, context == contextAllocation
	}
	all := n.older(export)
	i := slices.IndexFunc(all, func(s block.State) bool { return s.Name == older })
	if i < 0 { // unlike a name, a UUID cannot pass to a later snapshot
		i = slices.IndexFunc(all, func(s block.State) bool { return uuid.UUID(s.ID).String() == older })
	}
	if i < 0 {
		return c, false
	}
	return metaContext{name: context, since: all[i].ID}, true
}

// older returns the older states of an export that the catalog knows. It asks the catalog only
// once, since negotiations are short.
func (n *negotiation) older(export string) []block.State {
	if n.history == nil {
		n.history = map[string][]block.State{}
	}
	all, asked := n.history[export]
	if h, ok := n.catalog.(block.Historian); ok && !asked {
		all, _ = h.Older(n.ctx, export) // after an error there are none
		n.history[export] = all
	}
	return all
}

// openContexts opens the differences that the selected contexts report, for the volume that was
// opened.
func (n *negotiation) openContexts(v block.VolumeInfo) ([]metaContext, error) {
	all := slices.Clone(n.selected)
	for i := range all {
		if all[i].name == contextAllocation {
			continue
		}
		var err error
		if all[i].changes, err = n.catalog.(block.Historian).Since(n.ctx, v, all[i].since); err != nil {
			return nil, errors.Join(err, closeContexts(all[:i]))
		}
	}
	return all, nil
}

func closeContexts(all []metaContext) (err error) {
	for _, c := range all {
		if c.changes != nil {
			err = errors.Join(err, c.changes.Close())
		}
	}
	return err
}

// states returns the status of a range in the context.
func (m *metaContext) states(ctx context.Context, d block.Device, offset, length int64, limit int) ([]statusRun, error) {
	if m.changes == nil {
		extents, err := d.Extents(ctx, offset, length, limit)
		return allocationRuns(extents), err
	}
	changes, err := m.changes.Changed(ctx, offset, length, limit)
	return changeRuns(changes, strings.HasPrefix(m.name, contextChanged)), err
}

func (n *negotiation) replyContext(id uint32, name string) {
	b := binary.BigEndian.AppendUint32(nil, id)
	n.reply(repMetaContext, append(b, name...))
}

// parseContexts decodes the data of LIST_META_CONTEXT and SET_META_CONTEXT. If the data is invalid
// it refuses the option.
func (n *negotiation) parseContexts(data []byte) (export string, queries []string, ok bool) {
	if !n.structured {
		n.refuse(repErrInvalid, "structured replies must be negotiated first")
		return "", nil, false
	}
	export, queries, ok = cutQueries(data)
	if !ok {
		n.refuse(repErrInvalid, "malformed metadata context query")
		return "", nil, false
	}
	if len(queries) > maxQueries {
		n.refuse(repErrTooBig, "too many metadata context queries")
		return "", nil, false
	}
	if _, err := n.lookup(export); err != nil {
		n.refuseExport(export, err)
		return "", nil, false
	}
	return export, queries, true
}

func cutQueries(data []byte) (export string, queries []string, ok bool) {
	name, rest, ok := cutString(data)
	if !ok || !validName(name) || len(rest) < 4 {
		return "", nil, false
	}
	count := binary.BigEndian.Uint32(rest)
	rest = rest[4:]
	for range count {
		var q []byte
		if q, rest, ok = cutString(rest); !ok || !validName(q) {
			return "", nil, false
		}
		queries = append(queries, string(q))
	}
	return string(name), queries, len(rest) == 0
}
