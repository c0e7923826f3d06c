package main

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protojson"

	"pstorage/meta"
	"pstorage/meta/fsm/fsmpb"
)

// readableLayers returns the layers of volumes, snapshots and parents in a stopped cluster, by file
// ID. Background work may have left others, which only wait to be freed.
func (s *site) readableLayers() (map[string][]uint32, error) {
	state, err := s.newestMetadata()
	if err != nil {
		return nil, err
	}
	layers, isParent := map[string][]uint32{}, map[string]bool{}
	for _, f := range state.Files {
		var n fsmpb.Node
		if err := protojson.Unmarshal(f.Record, &n); err != nil {
			return nil, err
		}
		isParent[string(n.ParentSnapshot)] = true
		if !n.Directory && n.ReplacedBy == 0 {
			layers[fmt.Sprint(f.ID)] = n.Layers[len(n.Layers)-1:]
		}
	}
	for _, record := range state.Snapshots {
		var snapshot fsmpb.Snapshot
		if err := protojson.Unmarshal(record, &snapshot); err != nil {
			return nil, err
		}
		if file := fmt.Sprint(snapshot.File); !snapshot.Deleting || isParent[string(snapshot.Id)] {
			layers[file] = append(layers[file], snapshot.Layer)
		}
	}
	return layers, nil
}

func (s *site) newestMetadata() (*meta.State, error) {
	newest := &meta.State{}
	for _, h := range s.hosts {
		if !h.hasMDS {
			continue
		}
		state, err := meta.Dump(h.mdsDir(), false)
		if err != nil {
			return nil, err
		}
		if state.Raft.Index > newest.Raft.Index {
			newest = state
		}
	}
	return newest, nil
}
