package leader_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

func TestStatusTellsWhoIsOutsideTheNetworks(t *testing.T) {
	play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		c.Add("10.1.0.5")
		outside := c.Add("10.2.0.5")
		time.Sleep(10 * time.Millisecond)
		synctest.Wait()
		status := func() *metapb.StatusReply {
			t.Helper()
			reply, err := c.Leader().Status(context.Background(), &metapb.StatusRequest{})
			if err != nil {
				t.Fatal(err)
			}
			return reply
		}
		if s := status(); len(s.Networks) > 0 {
			t.Errorf("without networks: %v", s.Networks)
		}
		c.Config("net.back", "10.1.0.0/24")
		s := status()
		if len(s.Networks) != 2 || !slices.Equal(s.Networks[0].Addresses, []string{"10.1.0.5:1"}) || !slices.Equal(s.Networks[1].Addresses, []string{"10.2.0.5:1"}) {
			t.Errorf("networks: %v", s.Networks)
		}
		i := slices.IndexFunc(s.Conditions, func(c *metapb.Condition) bool { return c.Code == "outside-network" })
		if i < 0 || !slices.Equal(s.Conditions[i].Objects, []string{fmt.Sprint(outside.ID)}) {
			t.Errorf("conditions: %v", s.Conditions)
		}
		c.Config("net.back", "10.1.0.0/24,10.2.0.0/24")
		if s := status(); len(s.Networks) != 1 || len(s.Networks[0].Addresses) != 2 {
			t.Errorf("with both networks: %v", s.Networks)
		}
	})
}

func TestFrontNetworksCutNoTargetOff(t *testing.T) {
	play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		target := c.Do(&fsmpb.Command{Command: &fsmpb.Command_CreateTarget{CreateTarget: &fsmpb.CreateTarget{
			Target: &fsmpb.Target{Name: "t", Portals: []*fsmpb.Portal{{Address: "10.1.0.1"}}, Host: "here"}}}}).(*fsmpb.Target)
		set := func(front string) error {
			_, err := c.Leader().SetConfig(context.Background(), &metapb.SetConfigRequest{Set: map[string]string{"net.front": front}})
			return err
		}
		if err := set("10.9.0.0/24"); err != nil {
			t.Errorf("the target is stopped: %v", err)
		}
		target.Enabled = true
		c.Do(&fsmpb.Command{Command: &fsmpb.Command_SetTarget{SetTarget: &fsmpb.SetTarget{Revision: target.Revision, Target: target}}})
		err := set("10.2.0.0/24")
		if wantCode(t, err, codes.FailedPrecondition); !strings.Contains(err.Error(), "10.1.0.1, a portal of target iqn.2014-04.com.pstorage:t") {
			t.Error(err)
		}
		if err := set("10.2.0.0/24,10.1.0.0/24"); err != nil {
			t.Error(err)
		}
	})
}
