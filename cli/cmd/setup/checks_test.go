package setup

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestClocksAreComparedDespiteASlowReply(t *testing.T) {
	sent := time.Unix(1000, 0)
	for remote, want := range map[int64]string{1000: "<nil>", 991: "<nil>", 1039: "<nil>", 940: "ahead of", 1090: "behind"} {
		if err := compareClocks(sent, time.Unix(remote, 0), sent.Add(30*time.Second)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("remote time %d: %v, want %s", remote, err, want)
		}
	}
}

func TestAPathThatDropsLargePacketsIsFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for limit, passes := range map[int]bool{9000: false, 1 << 16: true} {
			here, there := net.Pipe()
			go func() { // the server reacts only to a complete message
				if n, _ := there.Read(make([]byte, 1<<16)); n <= limit {
					there.Close()
				}
			}()
			if err := checkLargePackets(t.Context(), here, probeTimeout); (err == nil) != passes {
				t.Errorf("limit %d: %v", limit, err)
			}
		}
	})
}
