package backupops

import (
	"bytes"
	"encoding/json"
	"os"
	"path"
	"strings"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/backup/retention"
	"pstorage/meta/fsm"
)

func goldenListing(t testing.TB) []byte {
	data, err := os.ReadFile("testdata/listing-v2.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestTheFormatOfListingsIsStable(t *testing.T) {
	golden := goldenListing(t)
	entries, err := decodeListing(bytes.NewReader(golden))
	if again, _ := encodeListing(entries); err != nil || !bytes.Equal(again, golden) {
		t.Errorf("%v: %s", err, again)
	}
}

func FuzzListing(f *testing.F) {
	f.Add(goldenListing(f))
	for _, entry := range []string{"../up", "/etc", "link/inside", "link"} {
		f.Add([]byte(`{"path":".","type":"directory"}` + "\n" + `{"path":"link","type":"link"}` + "\n" + `{"type":"file","path":"` + entry + `"}`))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		entries, _ := decodeListing(bytes.NewReader(data))
		types := map[string]string{"/": typeDirectory}
		for _, e := range entries {
			at := path.Join("/root", e.Path)
			if !fsm.Within(at, "/root") || types[path.Dir(at)] != typeDirectory || types[at] != "" {
				t.Errorf("the restore would create %q", at)
			}
			types[at] = e.Type
		}
	})
}

// made is a backup in a test of retention. Those of the same age form a group.
type made struct {
	name, uuid, partOf string
	age                time.Duration
}

func expiredAmong(policy retention.Policy, list []made) string {
	var all []*repo.Backup
	now := time.Now()
	for i, b := range list {
		m := Metadata{Version: 1, ClusterID: "c", UUID: b.uuid, Directory: IsListing(b.name), IsFile: b.partOf != "", PartOf: b.partOf}
		data, _ := json.Marshal(m)
		all = append(all, withMetadata(b.name, data))
		all[i].Sequence, all[i].Created = uint64(i), now.Add(-b.age)
		copy(all[i].Group[:], b.age.String())
	}
	expired := Inventory{backups: all, views: views.Map(all, View)}.expired(RetentionOptions{Policy: policy})
	return strings.Join(views.Map(expired, func(b *repo.Backup) string { return b.Volume + ":" + View(b).VolumeUUID }), " ")
}

func TestRetentionFollowsIdentities(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		list []made
		want string
	}{
		"a reused name":       {[]made{{"db", "old", "", 9 * day}, {"db", "new", "", 2 * day}, {"db", "new", "", day}}, "db:new"},
		"a renamed volume":    {[]made{{"a", "1", "", day}, {"z", "1", "", 2 * day}}, "z:1"},
		"a reused directory":  {[]made{{"ct/", "old", "", 9 * day}, {"ct/", "new", "", day}}, ""},
		"a replaced file":     {[]made{{"ct/", "d", "", 3 * day}, {"ct/", "d", "", 0}, {"ct/f", "1", "ct/", 3 * day}, {"ct/f", "2", "ct/", 0}}, "ct/:d ct/f:1"},
		"a file just deleted": {[]made{{"ct/", "d", "", time.Second}, {"ct/", "d", "", 0}, {"ct/f", "1", "ct/", time.Second}}, ""},
		"a running backup":    {[]made{{"ct/", "d", "", 3 * day}, {"ct/f", "1", "ct/", 3 * day}, {"ct/f", "1", "ct/", 2 * day}}, ""},
		"an abandoned backup": {[]made{{"ct/", "d", "", 0}, {"ct/f", "1", "ct/", 2 * day}}, "ct/f:1"},
	} {
		if got := expiredAmong(retention.Policy{Daily: 1}, c.list); got != c.want {
			t.Errorf("%s: %q expired, want %q", name, got, c.want)
		}
	}
}

func TestARestoreBeforeATimeIgnoresLaterBackups(t *testing.T) {
	attack := time.Unix(100, 0)
	for created, want := range map[int64]bool{99: true, 100: false, 101: false} {
		b := &repo.Backup{Created: time.Unix(created, 0)}
		if (Catalog{Before: attack}).includes(b) != want || !(Catalog{}).includes(b) {
			t.Errorf("a backup of second %d", created)
		}
	}
}

func TestTheNameOfAClusterSelectsAllOfItsBackups(t *testing.T) {
	all := []views.Backup{{ClusterID: "aaaa"}, {ClusterID: "aaaa", Cluster: "east"}, {ClusterID: "bbbb", Cluster: "lab"}, {ClusterID: "cccc", Cluster: "lab"}}
	if id, err := resolveCluster(all, "east"); id != "aaaa" || err != nil {
		t.Errorf("%q, %v", id, err)
	}
	if id, err := resolveCluster(all, "lab"); err == nil {
		t.Errorf("an ambiguous name selects %s", id)
	}
}
