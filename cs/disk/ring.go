package disk

import (
	"errors"
	"runtime"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// ringReads and ringBytes bound what one system call reads. The call is not announced to the Go
	// scheduler, which sometimes has to wait for its end.
	ringReads = 64
	ringBytes = 256 << 10
	// maxRings bounds the rings, and so the reads by rings at one time, whatever the number of
	// processors. Further readers do without a ring.
	maxRings = 64
)

// ring is an io_uring (io_uring(7), linux/io_uring.h): requests and results lie in memory that is
// shared with the kernel, and one system call executes many requests. Reads uses rings for reads
// that must not wait (RWF_NOWAIT), so all of them are done when the call returns. ReadQueue uses
// one for reads that wait for the disk.
type ring struct {
	fd       int
	mapped   [2][]byte
	requests []ringRequest
	taken    *atomic.Uint32 // requests that the kernel has taken, since the beginning
	made     *atomic.Uint32
	results  []ringResult
	seen     *atomic.Uint32 // results that this process has read, since the beginning
	done     *atomic.Uint32
}

// ringRequest is struct io_uring_sqe.
type ringRequest struct {
	opcode  uint8
	_       [3]uint8
	fd      int32
	off     uint64
	addr    uint64
	length  uint32
	rwFlags uint32
	user    uint64
	_       [3]uint64
}

// ringResult is struct io_uring_cqe.
type ringResult struct {
	user  uint64
	res   int32
	flags uint32
}

// ringParams is struct io_uring_params.
type ringParams struct {
	requests, results uint32
	flags             uint32
	_                 [2]uint32
	features          uint32
	_                 [4]uint32
	requestAt         struct{ head, tail, mask, entries, flags, dropped, array, _, _, _ uint32 }
	resultAt          struct{ head, tail, mask, entries, overflow, entry, flags, _, _, _ uint32 }
}

const (
	ringOpRead        = 22            // IORING_OP_READ
	ringOneMap        = 1 << 0        // IORING_FEAT_SINGLE_MMAP
	ringReadsAt       = 1 << 3        // IORING_FEAT_RW_CUR_POS: of Linux 5.6, as ringOpRead is
	ringWaitTimeout   = 1 << 8        // IORING_FEAT_EXT_ARG: of Linux 5.11
	ringDeferWork     = 1<<12 | 1<<13 // IORING_SETUP_SINGLE_ISSUER and IORING_SETUP_DEFER_TASKRUN
	ringExtendedArg   = 1 << 3        // IORING_ENTER_EXT_ARG
	ringRequestOffset = 0x10000000    // IORING_OFF_SQES
	ringGetEvents     = 1 << 0        // IORING_ENTER_GETEVENTS
)

var (
	rings    = make(chan *ring, maxRings) // idle rings
	ringsOut atomic.Int32                 // number of rings made; maxRings if the kernel has none
)

// readByRing executes the first reads of the list, and returns how many. That is none if the kernel
// has no rings or does not let this process use them.
func readByRing(reads []readNow) (done int) {
	r := takeRing()
	if r == nil {
		return 0
	}
	defer func() { rings <- r }()
	for done < len(reads) {
		n := r.read(reads[done:])
		if n == 0 {
			break
		}
		done += n
	}
	return done
}

func takeRing() *ring {
	select {
	case r := <-rings:
		return r
	default:
	}
	if n := ringsOut.Load(); int(n) >= min(maxRings, runtime.GOMAXPROCS(0)) || !ringsOut.CompareAndSwap(n, n+1) {
		return nil
	}
	r, err := newRing(ringReads, 0, 0)
	if err != nil {
		ringsOut.Store(maxRings) // do not try again
		return nil
	}
	return r
}

// newRing creates a ring with the given setup flags. It fails if the kernel lacks the features, or
// does not let this process use the ring.
func newRing(entries int, flags, features uint32) (*ring, error) {
	p := ringParams{flags: flags}
	fd, _, errno := unix.Syscall(unix.SYS_IO_URING_SETUP, uintptr(entries), uintptr(unsafe.Pointer(&p)), 0)
	if errno != 0 {
		return nil, errno
	}
	r, err := mapRing(int(fd), &p, features)
	if err != nil {
		return nil, errors.Join(err, unix.Close(int(fd)))
	}
	if errno := r.enter(0, 0, 0); errno != 0 { // a seccomp filter can deny this call alone
		r.close()
		return nil, errno
	}
	return r, nil
}

func mapRing(fd int, p *ringParams, features uint32) (*ring, error) {
	if needed := features | ringOneMap | ringReadsAt; p.features&needed != needed {
		return nil, unix.ENOSYS
	}
	share := func(offset int64, size uint32) ([]byte, error) {
		return unix.Mmap(fd, offset, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_POPULATE)
	}
	counters, err := share(0, max(p.requestAt.array+4*p.requests, p.resultAt.entry+p.results*uint32(unsafe.Sizeof(ringResult{}))))
	if err != nil {
		return nil, err
	}
	requests, err := share(ringRequestOffset, p.requests*uint32(unsafe.Sizeof(ringRequest{})))
	if err != nil {
		return nil, errors.Join(err, unix.Munmap(counters))
	}
	at := func(offset uint32) unsafe.Pointer { return unsafe.Pointer(&counters[offset]) }
	for i := range p.requests { // the queue's entry i always refers to request i
		*(*uint32)(at(p.requestAt.array + 4*i)) = i
	}
	return &ring{
		fd:       fd,
		mapped:   [2][]byte{counters, requests},
		requests: unsafe.Slice((*ringRequest)(unsafe.Pointer(&requests[0])), p.requests),
		taken:    (*atomic.Uint32)(at(p.requestAt.head)),
		made:     (*atomic.Uint32)(at(p.requestAt.tail)),
		results:  unsafe.Slice((*ringResult)(at(p.resultAt.entry)), p.results),
		seen:     (*atomic.Uint32)(at(p.resultAt.head)),
		done:     (*atomic.Uint32)(at(p.resultAt.tail)),
	}, nil
}

// close releases a ring that has no request in progress.
func (r *ring) close() {
	for _, m := range r.mapped {
		_ = unix.Munmap(m)
	}
	_ = unix.Close(r.fd)
}

// readRequest returns a request that fills p. Its result carries the number user.
func readRequest(fd int, p []byte, off int64, user int) ringRequest {
	return ringRequest{opcode: ringOpRead, fd: int32(fd), off: uint64(off), addr: uint64(uintptr(unsafe.Pointer(&p[0]))),
		length: uint32(len(p)), user: uint64(user)}
}

// push queues a request. The ring must have space for it.
func (r *ring) push(request ringRequest) {
	made := r.made.Load()
	r.requests[made%uint32(len(r.requests))] = request
	r.made.Store(made + 1)
}

// reaped yields the results that have arrived, and removes them from the ring.
func (r *ring) reaped(yield func(ringResult) bool) {
	i, end := r.seen.Load(), r.done.Load()
	for more := true; more && i != end; i++ {
		more = yield(r.results[i%uint32(len(r.results))])
	}
	r.seen.Store(i)
}

// read executes the first reads of the list, as many as fit into one system call, and returns how
// many.
func (r *ring) read(reads []readNow) int {
	n := r.fill(reads)
	if n == 0 {
		return 0
	}
	_ = r.enter(n, 0, 0) // the caller repeats reads that the kernel has not taken
	taken := n - int(r.made.Load()-r.taken.Load())
	r.made.Store(r.taken.Load())
	for done := r.reap(reads); done < taken; done += r.reap(reads) {
		// All reads should be done by now. If one were not, the kernel could still write to its buffer.
		if errno := r.enter(0, 1, ringGetEvents); errno != 0 && errno != unix.EINTR {
			panic("disk: cannot wait for a read in progress: " + errno.Error())
		}
	}
	runtime.KeepAlive(reads)
	return taken
}

// fill queues requests for the first reads of the list, as many as fit into one system call.
func (r *ring) fill(reads []readNow) (n int) {
	bytes := 0
	for n < min(len(reads), len(r.requests)) {
		read := &reads[n]
		f, ok := read.f.(*osFile)
		if bytes += len(read.p); !ok || f.noNow.Load() || len(read.p) == 0 || n > 0 && bytes > ringBytes {
			break
		}
		request := readRequest(f.fd, read.p, read.off, n)
		request.rwFlags = unix.RWF_NOWAIT
		r.push(request)
		n++
	}
	return n
}

func (r *ring) enter(submit, wait, flags int) syscall.Errno {
	_, _, errno := syscall.RawSyscall6(unix.SYS_IO_URING_ENTER, uintptr(r.fd), uintptr(submit), uintptr(wait), uintptr(flags), 0, 0)
	return errno
}

// reap takes the results of finished reads, and returns how many.
func (r *ring) reap(reads []readNow) (count int) {
	for result := range r.reaped {
		count++
		read := &reads[result.user]
		n, errno := int(result.res), syscall.Errno(0)
		if n < 0 {
			n, errno = 0, syscall.Errno(-n)
		}
		_, read.err = read.f.(*osFile).readNow(len(read.p), n, errno)
	}
	return count
}
