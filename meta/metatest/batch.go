package metatest

import (
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
)

// DoMany applies n commands that must succeed, in one transaction.
func (c *Cluster) DoMany(n int, command func(i int) *fsmpb.Command) {
	c.T.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	var logs []*raft.Log
	for i := range n {
		data, err := proto.Marshal(command(i))
		if err != nil {
			c.T.Fatal(err)
		}
		c.index++
		logs = append(logs, &raft.Log{Index: c.index, Term: c.term, Type: raft.LogCommand, Data: data})
	}
	for _, result := range c.Machine.ApplyBatch(logs) {
		if err, failed := result.(error); failed {
			c.T.Fatal(err)
		}
	}
}
