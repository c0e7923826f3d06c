package backupops

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"pstorage/backup/objects/objectstest"
	"pstorage/backup/repo"
	"pstorage/backup/retention"
	"pstorage/blockstore/block"
)

// BenchmarkRetention plans the retention of 10 schedules, which have 10,000 backups of 100 volumes.
func BenchmarkRetention(b *testing.B) {
	const schedules, volumes, days, kept = 10, 100, 100, 90
	ctx := b.Context()
	r, err := repo.Init(ctx, objectstest.NewMemory(), []byte("secret"))
	if err != nil {
		b.Fatal(err)
	}
	m, _ := MetadataOf(withMetadata("db", goldenMetadata(b)))
	for i := range volumes * days {
		m.Schedule = fmt.Sprint(i % schedules)
		d := repo.Description{Volume: fmt.Sprint(i % volumes), Created: time.Unix(0, 0).AddDate(0, 0, i/volumes)}
		if d.Metadata, err = json.Marshal(m); err == nil {
			_, err = r.Create(ctx, repo.Source{Description: d, Device: block.NewMemory(block.Size)})
		}
		if err != nil {
			b.Fatal(err)
		}
	}
	for b.Loop() {
		all, err := Catalog{Repo: r}.Inventory(ctx)
		expired := 0
		for s := range schedules {
			expired += len(all.expired(RetentionOptions{Schedule: fmt.Sprint(s), Policy: retention.Policy{Daily: kept}}))
		}
		if err != nil || expired != volumes*(days-kept) {
			b.Fatalf("%d backups have expired: %v", expired, err)
		}
	}
}
