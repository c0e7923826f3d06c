package console

import (
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"pstorage/admin/views"
)

func TestOneBadDiskAmongAThousandIsTheFirstRowOfABoundedPage(t *testing.T) {
	s := &views.Status{}
	for i := range 1000 {
		host := fmt.Sprint("node", i/20)
		s.CS = append(s.CS, views.CS{ID: uint32(1025 + i), Status: "active", Host: host, Machine: host})
		s.Disks = append(s.Disks, views.Disk{Host: host, Name: fmt.Sprint("sd", i%20), Serial: fmt.Sprintf("S%04d", i), Smart: views.Smart{State: "ok"},
			Traffic: &views.DiskTraffic{}, Uses: []views.DiskUse{{Kind: "chunks", Server: uint64(1025 + i)}}})
	}
	s.Disks[987].Smart.State = "failing"
	c := &Console{config: Config{Logger: slog.Default()}}
	rows := func(address string) []string {
		w := httptest.NewRecorder()
		p := c.newPage(w, httptest.NewRequest("GET", address, nil))
		p.Picture = &picture{Status: s, Taken: time.Now()}
		c.diskList(p)
		return strings.Split(w.Body.String(), `<th scope="row">`)[1:]
	}
	if got := rows("/disks"); len(got) != pageRows || !strings.Contains(got[0], "S0987") || !strings.Contains(got[0], "failing") {
		t.Errorf("%d rows: %.500s", len(got), got)
	}
	if got := rows("/disks?q=s0500"); len(got) != 1 || !strings.Contains(got[0], "chunk server 1525") {
		t.Errorf("the search finds %.500s", got)
	}
}
