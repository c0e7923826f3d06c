package console

import (
	"strconv"
	"testing"
	"time"

	"pstorage/admin/views"
)

func TestVolumeGraphsAreBounded(t *testing.T) {
	client := views.Client{Volumes: []views.ActiveVolume{{Name: "idle", IO: &views.IO{}}, {Name: "unmeasured"}}}
	for i := range maxLoadVolumes + 5 {
		client.Volumes = append(client.Volumes, views.ActiveVolume{Name: strconv.Itoa(i), IO: &views.IO{Reads: 1}})
	}
	var load volumeLoad
	now := time.Unix(1_800_000_000, 0)
	for end := now.Add(loadRetention + time.Minute); now.Before(end); now = now.Add(loadInterval / 3) {
		load.record(now, []views.Client{client})
	}
	if n := len(load.history("0", time.Time{}).Samples); n != int(loadRetention/loadInterval) ||
		len(load.samples) != maxLoadVolumes || load.samples["idle"] != nil {
		t.Errorf("%d samples, %d volumes", n, len(load.samples))
	}
	if n := len(load.history("0", now.Add(-time.Minute)).Samples); n != 2 {
		t.Errorf("a volume that was created again a minute ago has %d samples", n)
	}
	if load.record(now.Add(loadRetention), nil); len(load.samples) > 0 {
		t.Errorf("%d volumes have not expired", len(load.samples))
	}
}
