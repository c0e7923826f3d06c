package nvme

import "fmt"

// Status is the type and the code of a failed command's status.
type Status uint16

func (s Status) Error() string { return fmt.Sprintf("status %#03x", uint16(s)) }

// Statuses that tests expect.
const (
	InvalidOpcode    Status = 0x001
	FailedFused      Status = 0x009
	MissingFused     Status = 0x00a
	InvalidNamespace Status = 0x00b
	WriteProtected   Status = 0x020
	DamagedData      Status = 0x022
	OutOfRange       Status = 0x080
	CapacityExceeded Status = 0x081
	Conflict         Status = 0x083
	InvalidParameter Status = 0x182
	InvalidHost      Status = 0x184
	MustAuthenticate Status = 0x191
	CompareFailed    Status = 0x285
	PathError        Status = 0x300
	Inaccessible     Status = 0x302
)

// Command is a submission queue entry with its data.
type Command struct {
	Entry   [64]byte
	Out, In []byte
	Result  uint64
	Head    uint16 // of the submission queue, according to the completion
	Final   bool   // the completion says "do not retry"

	status Status
	done   bool
}

// New returns a command whose dwords begin with the tenth.
func New(opcode byte, namespace uint32, dwords ...uint32) *Command {
	c := &Command{Entry: [64]byte{opcode}}
	le.PutUint32(c.Entry[4:], namespace)
	for i, d := range dwords {
		le.PutUint32(c.Entry[40+4*i:], d)
	}
	return c
}

// Sending sets the data for the controller.
func (c *Command) Sending(data []byte) *Command {
	c.Out = data
	return c
}

// Expecting makes room for the controller's data.
func (c *Command) Expecting(size int) *Command {
	c.In = make([]byte, size)
	return c
}

// Fused makes the command the first (1) or second (2) of a fused pair.
func (c *Command) Fused(position byte) *Command {
	c.Entry[1] |= position
	return c
}

// sector is the block size that the constructors assume.
const sector = 512

func onBlocks(opcode byte, namespace uint32, lba uint64, size int) *Command {
	return New(opcode, namespace, uint32(lba), uint32(lba>>32), uint32(size/sector-1))
}

// Write returns a Write.
func Write(namespace uint32, lba uint64, data []byte) *Command {
	return onBlocks(0x01, namespace, lba, len(data)).Sending(data)
}

// Read returns a Read of so many bytes.
func Read(namespace uint32, lba uint64, size int) *Command {
	return onBlocks(0x02, namespace, lba, size).Expecting(size)
}

// Compare returns a Compare.
func Compare(namespace uint32, lba uint64, data []byte) *Command {
	return onBlocks(0x05, namespace, lba, len(data)).Sending(data)
}

// WriteZeroes returns a Write Zeroes for so many bytes.
func WriteZeroes(namespace uint32, lba uint64, size int) *Command {
	return onBlocks(0x08, namespace, lba, size)
}

// Deallocate returns a Dataset Management. Each range is an LBA and a number of blocks.
func Deallocate(namespace uint32, ranges ...[2]uint64) *Command {
	var list []byte
	for _, r := range ranges {
		list = le.AppendUint64(le.AppendUint64(list, r[1]<<32), r[0])
	}
	return New(0x09, namespace, uint32(len(ranges)-1), 1<<2).Sending(list)
}

// Register returns a Reservation Register for a new key.
func Register(namespace uint32, key uint64) *Command {
	return New(0x0d, namespace).Sending(le.AppendUint64(make([]byte, 8), key))
}

// Acquire returns a Reservation Acquire of type write exclusive. Unless victim is 0, it preempts
// that key and aborts its commands.
func Acquire(namespace uint32, key, victim uint64) *Command {
	return New(0x11, namespace, 1<<8|2*uint32(min(victim, 1))).Sending(le.AppendUint64(le.AppendUint64(nil, key), victim))
}

// Identify returns an Identify for a data structure.
func Identify(structure byte, namespace uint32) *Command {
	return New(0x06, namespace, uint32(structure)).Expecting(4096)
}

// Log returns a Get Log Page.
func Log(page byte, size int) *Command {
	return New(0x02, 0, uint32(page)|uint32(size/4-1)<<16).Expecting(size)
}

// Event returns an Asynchronous Event Request.
func Event() *Command { return New(0x0c, 0) }

// KeepAlive returns a Keep Alive.
func KeepAlive() *Command { return New(0x18, 0) }

func fabrics(kind uint32, dwords ...uint32) *Command { return New(0x7f, kind, dwords...) }
