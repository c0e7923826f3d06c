package backupops

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"

	"pstorage/admin/views"
	"pstorage/backup"
	"pstorage/backup/repo"
	"pstorage/blockstore/block"
)

func goldenMetadata(t testing.TB) []byte {
	var compact bytes.Buffer
	data, err := os.ReadFile("testdata/backup-metadata-v1.json")
	if err == nil {
		err = json.Compact(&compact, data)
	}
	if err != nil {
		t.Fatal(err)
	}
	return compact.Bytes()
}

func withMetadata(volume string, metadata []byte) *repo.Backup {
	return &repo.Backup{Volume: volume, Metadata: metadata, Size: 1 << 20}
}

func TestTheFormatOfBackupMetadataIsStable(t *testing.T) {
	golden := goldenMetadata(t)
	m, err := MetadataOf(withMetadata("db", golden))
	if again, _ := json.Marshal(m); err != nil || !bytes.Equal(again, golden) {
		t.Errorf("%v: %s", err, again)
	}
}

func FuzzBackupMetadata(f *testing.F) {
	f.Add("prod/db", goldenMetadata(f))
	f.Add("\x1b[2J", []byte(`{"version":1,"length":1048575,"target":{"iqn":"\u001b","luns":[{}]},"directories":[{"path":"/other"}]}`))
	f.Fuzz(func(t *testing.T, volume string, metadata []byte) {
		b := withMetadata(volume, metadata)
		p := &RestoreAllPlan{newest: map[string]*repo.Backup{}, Targets: map[string]*TargetRecord{}}
		p.choose([]*repo.Backup{b}, groupsOf([]*repo.Backup{b}), false, nil)
		p.findTargets()
		if text := Name(b) + strings.Join(p.Warnings, ""); views.Printable(text) != text {
			t.Errorf("control characters in %q", text)
		}
		if length := ExactLength(b); length > b.Size || length <= b.Size-block.SectorSize {
			t.Errorf("length %d", length)
		}
		m, _ := MetadataOf(b)
		for _, d := range m.DirectoriesAbove("/prod/db") {
			if d.Path != "/prod" {
				t.Errorf("the restore would create %q", d.Path)
			}
		}
	})
}

func TestAllVolumesAreRestoredUnderTheirLastNames(t *testing.T) {
	var all []*repo.Backup
	for i, made := range [][2]string{{"old", "1"}, {"new", "1"}, {"recreated", "2"}, {"recreated", "3"}} {
		b := withMetadata(made[0], []byte(`{"version":1,"uuid":"`+made[1]+`"}`))
		b.Sequence, b.Created, b.Group, b.GroupSize = uint64(i), time.Unix(int64(i), 0), repo.ID{byte(i)}, 1
		all = append(all, b)
	}
	all[3].GroupSize = 2 // the complete group has the data of another volume
	p := &RestoreAllPlan{newest: map[string]*repo.Backup{}}
	p.choose(all, groupsOf(all), false, nil)
	p.warnOfReusedNames()
	if p.warnOfSplitGroups(groupsOf(all)); len(p.Chosen) != 2 || p.Chosen[0] != all[1] || p.Chosen[1] != all[3] || len(p.Warnings) != 3 {
		t.Errorf("%+v, %q", views.Map(p.Chosen, View), p.Warnings)
	}
}

func TestTheBandwidthLimitPacesReadsUntilTheBackupIsCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		d := pacedDevice{block.NewMemory(8 << 20), ctx, rate.NewLimiter(1<<20, 1<<20)}
		for _, want := range []time.Duration{3 * time.Second, 0} { // the first MiB is the burst
			began := time.Now()
			if err := backup.ReadAt(d, make([]byte, 4<<20), 0); err != nil || time.Since(began) != want {
				t.Errorf("%v after %v, want %v", err, time.Since(began), want)
			}
			cancel()
		}
	})
}

func TestTheFormatOfRecordedIdentitiesIsStable(t *testing.T) {
	golden := strings.NewReplacer(`"quota":1073741824}`, `"quota":1073741824,"uuid":"d"}`, `4096,"read_only":true}`, `4096,"read_only":true,"uuid":"v"}`)
	metadata := golden.Replace(string(goldenMetadata(t)))
	m, err := MetadataOf(withMetadata("db", []byte(metadata)))
	if again, _ := json.Marshal(m); err != nil || string(again) != metadata || m.Directories[0].UUID != "d" || m.Target.LUNs[0].UUID != "v" {
		t.Errorf("%v: %s", err, again)
	}
	listing := golden.Replace(string(goldenListing(t)))
	entries, err := decodeListing(strings.NewReader(listing))
	if again, _ := encodeListing(entries); err != nil || string(again) != listing || entries[0].UUID != "d" {
		t.Errorf("%v: %s", err, again)
	}
}
