package iscsi

import (
	"context"
	"testing"
	"testing/synctest"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
)

// Join implements block.Shared.
func (d *shelved) Join(ctx context.Context, c block.Connection) (func(), error) {
	return block.Join(ctx, d.Device, c)
}

func TestAWriteIsAbandonedWhenItsInitiatorMayHaveFailedOver(t *testing.T) {
	for _, how := range []string{"abort", "close", "doubt"} {
		t.Run(how, func(t *testing.T) {
			within(t, Config{}, func(t *testing.T, p *portal) {
				d := blocktest.NewShared(p.shelf.devs["disk"])
				p.shelf.devs["disk"] = d
				c := p.session()
				c.send(c.command(write10(0, 1), 512, flagWrite), make([]byte, 512))
				r := <-d.Writes
				defer block.CompleteAll([]*block.Request{r})
				if block.Abandoned(r) {
					t.Error("the write is abandoned while its initiator waits")
				}
				switch how {
				case "abort":
					c.send(c.manage(abortTask, c.tag), nil)
				case "close":
					c.conn.Close()
				case "doubt":
					(<-d.Joined).Doubt()
				}
				if synctest.Wait(); !block.Abandoned(r) {
					t.Error("the write is not abandoned")
				}
			})
		})
	}
}
