package wire

// class separates the requests of a volume that must not wait for each other.
type class uint8

const (
	classRead class = iota
	classWrite
	classControl // flushes, fences and everything else
)

// laneKey identifies a lane: the requests of one class for one volume. The client's windows and the
// server's workers are divided among lanes, so a lane that saturates the disk delays only itself.
type laneKey struct {
	file  uint64
	class class
}

func (r *request) lane() laneKey {
	switch r.op {
	case OpRead, OpReadLayer, OpTable, OpTableLayer, OpOwnTable, OpDigest, OpDigestLayer, OpHistory:
		return laneKey{r.chunk.File, classRead}
	case OpWrite, OpZero, OpAtomic:
		return laneKey{r.chunk.File, classWrite}
	}
	return laneKey{r.chunk.File, classControl}
}

// minCost is the cost of a small request. It makes each limit on bytes a limit on requests too.
const minCost = 16 << 10

// cost returns how many bytes of the server's memory a request and its reply count for.
func (r *request) cost() int {
	bytes := int(r.payload) + replySpace(r)
	if r.op == OpDigest || r.op == OpDigestLayer { // the data is read, though not sent
		bytes += int(min(r.length, MaxData))
	}
	return max(bytes, minCost)
}

// fifo is a queue. The zero value is empty.
type fifo[T any] struct {
	items []T
	head  int
}

func (q *fifo[T]) len() int { return len(q.items) - q.head }

func (q *fifo[T]) push(item T) { q.items = append(q.items, item) }

func (q *fifo[T]) pop() T {
	item := q.items[q.head]
	clear(q.items[q.head : q.head+1])
	if q.head++; q.head >= q.len() {
		n := copy(q.items, q.items[q.head:])
		clear(q.items[n:])
		q.items, q.head = q.items[:n], 0
	}
	return item
}

// laneTable holds a value for each lane in use, and reuses the values. The zero value is empty.
type laneTable[T any] struct {
	active map[laneKey]*T
	spare  []*T
}

// maxSpareLanes bounds the unused values that a laneTable keeps.
const maxSpareLanes = 8

// get returns the value of a lane, which it adds if necessary.
func (t *laneTable[T]) get(key laneKey) *T {
	v := t.active[key]
	if v != nil {
		return v
	}
	if n := len(t.spare); n > 0 {
		v, t.spare = t.spare[n-1], t.spare[:n-1]
	} else {
		v = new(T)
	}
	if t.active == nil {
		t.active = make(map[laneKey]*T)
	}
	t.active[key] = v
	return v
}

// remove removes an idle lane.
func (t *laneTable[T]) remove(key laneKey, v *T) {
	delete(t.active, key)
	if len(t.spare) < maxSpareLanes {
		t.spare = append(t.spare, v)
	}
}
