package vhost

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"

	"golang.org/x/sys/unix"
)

var le = binary.LittleEndian

var errProtocol = errors.New("protocol violation")

// Types of the messages that the hypervisor sends.
const (
	getFeatures         = 1
	setFeatures         = 2
	setOwner            = 3
	resetOwner          = 4
	setMemTable         = 5
	setLogBase          = 6
	setLogFD            = 7
	setVringNum         = 8
	setVringAddr        = 9
	setVringBase        = 10
	getVringBase        = 11
	setVringKick        = 12
	setVringCall        = 13
	setVringErr         = 14
	getProtocolFeatures = 15
	setProtocolFeatures = 16
	getQueueNum         = 17
	setVringEnable      = 18
	setBackendReqFD     = 21
	getConfig           = 24
	setConfig           = 25
	getInflightFD       = 31
	setInflightFD       = 32
	getMaxMemSlots      = 36
	addMemRegion        = 37
	removeMemRegion     = 38
)

// backendConfigChange is the type of the only message on the back-end channel.
const backendConfigChange = 2

// A message is 4 bytes each of type, flags and payload size, followed by the payload.
const (
	headerSize = 12
	maxPayload = 512

	flagsVersion  = 3
	version       = 1
	flagReply     = 1 << 2
	flagNeedReply = 1 << 3
)

// payloadSizes has the supported messages, with the minimum size of their payloads.
var payloadSizes = map[uint32]int{
	getFeatures: 0, setFeatures: 8, setOwner: 0, resetOwner: 0, setMemTable: 8, setLogBase: 16, setLogFD: 0,
	setVringNum: 8, setVringAddr: 40, setVringBase: 8, getVringBase: 8, setVringKick: 8,
	setVringCall: 8, setVringErr: 8, getProtocolFeatures: 0, setProtocolFeatures: 8, getQueueNum: 0,
	setVringEnable: 8, setBackendReqFD: 0, getConfig: 12, setConfig: 12, getInflightFD: 20, setInflightFD: 20,
	getMaxMemSlots: 0, addMemRegion: slotPadding + regionSize, removeMemRegion: slotPadding + regionSize,
}

// message is a message of the hypervisor. Its payload has at least the size in payloadSizes.
type message struct {
	kind, flags uint32
	payload     []byte
	files       []int // descriptors that the message still owns
}

func (m *message) u16(at int) uint16 { return le.Uint16(m.payload[at:]) }
func (m *message) u32(at int) uint32 { return le.Uint32(m.payload[at:]) }
func (m *message) u64(at int) uint64 { return le.Uint64(m.payload[at:]) }

// decode reads one message, without its descriptors.
func decode(r io.Reader) (*message, error) {
	var header [headerSize]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return nil, err
	}
	m := &message{kind: le.Uint32(header[:]), flags: le.Uint32(header[4:])}
	size := le.Uint32(header[8:])
	minimum, supported := payloadSizes[m.kind]
	switch {
	case m.flags&(flagsVersion|flagReply) != version:
		return nil, fmt.Errorf("%w: message %d has flags %#x", errProtocol, m.kind, m.flags)
	case !supported:
		return nil, fmt.Errorf("%w: message %d is not supported", errProtocol, m.kind)
	case size > maxPayload || int(size) < minimum:
		return nil, fmt.Errorf("%w: message %d has %d bytes", errProtocol, m.kind, size)
	}
	m.payload = make([]byte, size)
	if _, err := io.ReadFull(r, m.payload); err != nil {
		return nil, err
	}
	return m, nil
}

func encode(kind, flags uint32, payload []byte) []byte {
	b := le.AppendUint32(le.AppendUint32(nil, kind), version|flags)
	return append(le.AppendUint32(b, uint32(len(payload))), payload...)
}

// file returns the message's only descriptor.
func (m *message) file() (int, error) {
	if len(m.files) != 1 {
		return -1, fmt.Errorf("%w: message %d has %d file descriptors", errProtocol, m.kind, len(m.files))
	}
	return m.files[0], nil
}

// takeFile passes the message's only descriptor to the caller, in non-blocking mode.
func (m *message) takeFile() (int, error) {
	fd, err := m.file()
	if err == nil {
		err = unix.SetNonblock(fd, true)
	}
	if err != nil {
		return -1, err
	}
	m.files = nil
	return fd, nil
}

// receive reads one message with its descriptors.
func receive(conn *net.UnixConn) (*message, error) {
	r := fileReader{conn: conn}
	m, err := decode(&r)
	if err != nil {
		closeFiles(r.files...)
		return nil, err
	}
	m.files = r.files
	return m, nil
}

// fileReader reads a socket, and collects the descriptors that arrive.
type fileReader struct {
	conn  *net.UnixConn
	files []int
}

func (r *fileReader) Read(p []byte) (int, error) {
	control := make([]byte, unix.CmsgSpace(4*maxRegions))
	n, controlSize, flags, _, err := r.conn.ReadMsgUnix(p, control)
	if err != nil {
		return 0, err
	}
	messages, err := unix.ParseSocketControlMessage(control[:controlSize])
	for i := range messages {
		files, _ := unix.ParseUnixRights(&messages[i]) // other control messages carry none
		r.files = append(r.files, files...)
	}
	if flags&unix.MSG_CTRUNC != 0 || len(r.files) > maxRegions {
		return 0, fmt.Errorf("%w: too many file descriptors", errProtocol)
	}
	return n, err
}

// closeFiles closes descriptors, and skips negative ones.
func closeFiles(files ...int) {
	for _, fd := range files {
		if fd >= 0 {
			_ = unix.Close(fd) // nothing is buffered
		}
	}
}
