package fsm

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
)

// # Requests
//
// A command that completes a client's call names the request. The state remembers its result, so
// that any leader can answer a repeat of the call (package requestid).
//
// Times are those of the request clock. Each leader resumes it from the newest request and advances
// it by its own monotonic clock. It therefore never runs faster than real time, whatever the
// servers' dates are, and it stands still while the cluster is down.
const (
	// RequestKeySize is the size of the key that identifies a request. Part of the format.
	RequestKeySize = 16
	// RequestRetention is how long a result is remembered. It is shorter if the results take more
	// than MaxRequestBytes, which is enough for about 200,000 calls. Both are part of the format.
	RequestRetention = 10 * time.Minute
	MaxRequestBytes  = 64 << 20
	// requestOverhead is what a request counts for besides its result: keys and page entries.
	requestOverhead = 96
	// maxExpiries bounds the expired results that one command removes, and so its latency.
	maxExpiries = 64
)

var requestsKey = []byte("requests")

// RequestLog summarizes the remembered requests.
type RequestLog struct {
	Bytes     uint64
	Newest    time.Duration // time of the newest request
	Forgotten time.Duration // time of the newest request that was removed; 0 if there is none
}

// RememberedBytes returns what a command's result counts for toward MaxRequestBytes.
func RememberedBytes(result any) int { return requestOverhead + proto.Size(encodeResult(result)) }

// RequestLog returns the summary of the remembered requests.
func (v *View) RequestLog() RequestLog { return requestTable{v.txn}.log() }

// RequestResult returns the result of the command that completed a request, as Apply returned it.
// The result is nil if it has a type that no reply is made from.
func (v *View) RequestResult(key []byte) (result any, found bool) {
	r := &fsmpb.RequestResult{}
	if !v.getMessage(v.requests, key, r) {
		return nil, false
	}
	return v.recalledResult(r), true
}

func (tx *txn) recalledResult(r *fsmpb.RequestResult) any {
	result := tx.decodeResult(r)
	if f, _ := result.(*File); f != nil {
		f.UUID, f.Serial, f.DataGeneration = tx.uuidOf(f.ID, f.Node), explicitSerial(tx, f.ID, f.Node), tx.dataGeneration(f.Node)
		f.EarlierChunks = earlierChunks(tx, f.ID)
	}
	return result
}

// requestTable has the results of recent calls, in the buckets "requests" and "request-order".
type requestTable struct{ tx *txn }

// applyOnce executes a command unless its request is remembered, and remembers the result.
func (requests requestTable) applyOnce(c *fsmpb.Command, index uint64) (any, error) {
	key, now := c.Request.Key, time.Duration(c.Request.Time)
	if len(key) != RequestKeySize || now <= 0 {
		return nil, fmt.Errorf("request %.32x at %v: %w", key, now, ErrInvalid)
	}
	if len(c.Request.Claim) > 0 {
		return claimTable(requests).applyStep(c)
	}
	if requests.tx.requests.Get(key) != nil {
		return nil, fmt.Errorf("request %x was already executed: %w", key, ErrConflict)
	}
	result, err := requests.tx.executeIf(c)
	if err != nil {
		return nil, err
	}
	log := requests.log()
	log.Newest = max(log.Newest, now) // concurrent proposals can reach the log out of order
	requests.tx.putMessage(requests.tx.requests, key, encodeResult(result))
	requests.tx.put(requests.tx.requestOrder, nodeKey(index), binary.BigEndian.AppendUint64(slices.Clone(key), uint64(log.Newest)))
	log.Bytes += requests.size(key)
	requests.expire(&log)
	requests.putLog(log)
	return result, nil
}

func (requests requestTable) putLog(log RequestLog) {
	requests.tx.put(requests.tx.cluster, requestsKey, slices.Concat(nodeKey(log.Bytes), nodeKey(uint64(log.Newest)), nodeKey(uint64(log.Forgotten))))
}

func (requests requestTable) size(key []byte) uint64 {
	return requestOverhead + uint64(len(requests.tx.requests.Get(key)))
}

// expire removes the oldest results while they are expired or take too much space.
func (requests requestTable) expire(log *RequestLog) {
	for n := 0; requests.tx.err == nil && (n < maxExpiries || log.Bytes > MaxRequestBytes); n++ {
		index, entry := requests.tx.requestOrder.Cursor().First()
		if len(entry) != RequestKeySize+8 {
			requests.tx.fail(fmt.Errorf("request of entry %x: %w", index, ErrCorrupt))
			return
		}
		key, at := entry[:RequestKeySize], time.Duration(number(entry[RequestKeySize:]))
		if log.Newest-at < RequestRetention && log.Bytes <= MaxRequestBytes {
			return
		}
		log.Bytes, log.Forgotten = log.Bytes-requests.size(key), at
		requests.tx.delete(requests.tx.requests, key)
		requests.tx.delete(requests.tx.requestOrder, index)
	}
}

func (requests requestTable) log() RequestLog {
	v := requests.tx.cluster.Get(requestsKey)
	if len(v) != 3*8 {
		return RequestLog{}
	}
	return RequestLog{Bytes: number(v[:8]), Newest: time.Duration(number(v[8:16])), Forgotten: time.Duration(number(v[16:]))}
}

// encodeResult keeps the results that replies are made from. Other replies are empty, or describe
// the present state, so sealed secrets and password hashes are never stored twice.
func encodeResult(result any) *fsmpb.RequestResult {
	out := &fsmpb.RequestResult{}
	switch r := result.(type) {
	case *File:
		out.Result = &fsmpb.RequestResult_File{File: encodeFile(r)}
	case *fsmpb.Server:
		out.Result = &fsmpb.RequestResult_Server{Server: r}
	case *fsmpb.Snapshot:
		out.Result = &fsmpb.RequestResult_Snapshot{Snapshot: r}
	case *fsmpb.Export:
		out.Result = &fsmpb.RequestResult_Export{Export: r}
	case *fsmpb.Reservations:
		out.Result = &fsmpb.RequestResult_Reservations{Reservations: r}
	case *fsmpb.Reply:
		out.Result = &fsmpb.RequestResult_Reply{Reply: r}
	case *fsmpb.Task:
		out.Result = &fsmpb.RequestResult_Task{Task: r}
	}
	return out
}

func (tx *txn) decodeResult(r *fsmpb.RequestResult) any {
	switch r := r.Result.(type) {
	case *fsmpb.RequestResult_File:
		return tx.decodeFile(r.File)
	case *fsmpb.RequestResult_Server:
		return r.Server
	case *fsmpb.RequestResult_Snapshot:
		return r.Snapshot
	case *fsmpb.RequestResult_Export:
		return r.Export
	case *fsmpb.RequestResult_Reservations:
		return r.Reservations
	case *fsmpb.RequestResult_Reply:
		return r.Reply
	case *fsmpb.RequestResult_Task:
		return r.Task
	}
	return nil
}

func encodeFile(f *File) *fsmpb.FileResult {
	if f == nil {
		return nil
	}
	out := &fsmpb.FileResult{Id: f.ID, Path: f.Path, Node: f.Node, Counts: encodeCounts(f.Counts), Snapshots: uint32(f.Snapshots), Policy: f.Effective()}
	if !f.Serving.MultiAttach {
		out.Policy.MultiAttach = 0 // the default need not be stored
	}
	if f.Parent != nil {
		out.Parent, out.ParentPath = f.Parent.Snapshot, f.Parent.Path
	}
	for _, q := range f.Quotas {
		out.Quotas = append(out.Quotas, &fsmpb.FileResult_Quota{Path: q.Path, Limit: q.Limit, Used: q.Used})
	}
	return out
}

func (tx *txn) decodeFile(r *fsmpb.FileResult) *File {
	if r.GetNode() == nil {
		return nil
	}
	counts, err := decodeCounts(r.Counts)
	if err != nil {
		tx.fail(fmt.Errorf("remembered file %d: %w", r.Id, err))
	}
	effective := resolve(r.Policy)
	f := &File{ID: r.Id, Path: r.Path, Node: r.Node, Counts: counts, Snapshots: int(r.Snapshots), Policy: effective.Policy, Serving: effective.Serving}
	if r.Parent != nil {
		f.Parent = &ParentSnapshot{r.Parent, r.ParentPath}
	}
	for _, q := range r.Quotas {
		f.Quotas = append(f.Quotas, Quota{Path: q.Path, Limit: q.Limit, Used: q.Used})
	}
	return f
}
