package wire

const (
	// firstBuffer is the size of the receive buffer at first. Many connections are idle for good.
	firstBuffer = 8 << 10
	// readBuffer is its size once a read has filled it. It grows further for frames larger than
	// half of it.
	readBuffer = 256 << 10
	// maxBuffer is the size of the largest frame.
	maxBuffer = RequestSize + MaxPayload
)

// A client receives up to directTail bytes behind a large reply: the first buffer has to hold them.
const _ = uint(firstBuffer - directTail)

// reader has the bytes that were received and not parsed yet: buf[r:w].
type reader struct {
	buf  []byte
	r, w int
}

// received counts bytes that were read into the buffer, and has the next read take more if they
// have filled it.
func (in *reader) received(n int) {
	if in.w += n; in.w == len(in.buf) && len(in.buf) < readBuffer {
		to := make([]byte, readBuffer)
		in.r, in.w, in.buf = 0, copy(to, in.buf[in.r:in.w]), to
	}
}

// replace moves the unparsed bytes to a new buffer, and leaves the old one to its present user.
func (in *reader) replace() {
	to := make([]byte, len(in.buf))
	in.r, in.w, in.buf = 0, copy(to, in.buf[in.r:in.w]), to
}

// makeRoom makes room in the buffer for a frame of n bytes that begins at r, and for more data
// behind those received.
func (in *reader) makeRoom(n int) {
	if in.r == in.w {
		in.r, in.w = 0, 0
	}
	to := in.buf
	switch {
	case 2*n > len(in.buf) && len(in.buf) < maxBuffer:
		to = make([]byte, min(4*n, maxBuffer))
	case in.r+n <= len(in.buf):
		return
	}
	in.w = copy(to, in.buf[in.r:in.w])
	in.r, in.buf = 0, to
}
