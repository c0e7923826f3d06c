package consolidate

import (
	"strings"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
)

// Conditions reports the compactions that lacked free space at the last scan. It is a
// health.Source, which runs in a view and so must not take mu.
func (e *Engine) Conditions(_ *fsm.View, add func(health.Condition)) {
	paths := e.lackingSpace.Load()
	if paths == nil {
		return
	}
	for _, path := range *paths {
		add(health.Condition{Code: catalog.CompactionNoSpace, Kind: health.Volume, Object: strings.TrimPrefix(path, "/"),
			What: "{has|have} a deleted snapshot that cannot be compacted, because the cluster has too little free space to copy the data still in use"})
	}
}
