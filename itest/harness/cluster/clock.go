package cluster

import (
	"bytes"
	"debug/elf"
	"debug/gosym"
	"encoding/binary"
	"fmt"
	"os"
	"time"
)

// wallEpoch is the number of seconds from 1885, where package time starts to count, to 1970.
const wallEpoch = 2682288000

// CopyWithClock writes a copy of an amd64 program whose wall clock is off by whole seconds. Linux
// has one wall clock for all processes, and Go reads it without libc, so the copy has another
// constant in time.Now. Its monotonic clock is unchanged.
func CopyWithClock(program, to string, offset time.Duration) error {
	data, err := os.ReadFile(program)
	if err != nil {
		return err
	}
	code, err := codeOf(data, "time.Now")
	if err != nil {
		return fmt.Errorf("%s: %w", program, err)
	}
	constant := binary.LittleEndian.AppendUint32(nil, wallEpoch)
	if n := bytes.Count(code, constant); n != 1 {
		return fmt.Errorf("cannot shift the clock of %s: time.Now has its epoch %d times instead of once", program, n)
	}
	binary.LittleEndian.PutUint32(code[bytes.Index(code, constant):], uint32(wallEpoch+offset/time.Second))
	return os.WriteFile(to, data, 0o755)
}

// codeOf returns the part of a Go program that holds a function. The program may be stripped.
func codeOf(program []byte, function string) ([]byte, error) {
	f, err := elf.NewFile(bytes.NewReader(program))
	if err != nil {
		return nil, err
	}
	text, lines := f.Section(".text"), f.Section(".gopclntab")
	if text == nil || lines == nil {
		return nil, fmt.Errorf("cannot find %s, because this is not a Go program", function)
	}
	table, err := gosym.NewTable(nil, gosym.NewLineTable(program[lines.Offset:][:lines.Size], text.Addr))
	if err != nil {
		return nil, err
	}
	found := table.LookupFunc(function)
	if found == nil {
		return nil, fmt.Errorf("the program has no function %s", function)
	}
	return program[text.Offset:][found.Entry-text.Addr : found.End-text.Addr], nil
}
