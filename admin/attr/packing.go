package attr

import (
	"fmt"

	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

// Packing lists the attributes that save space once data is idle.
var Packing = []Attribute{{
	Name: "encoding", Usage: "erasure coding of idle data, as `K+M` shards (2+1 to 8+3), or none",
	Syntax: "K+M|none", Help: "erasure coding of idle data, from 2+1 to 8+3; converts online",
	Label: "Erasure coding", Hint: "Data and parity shards for idle data, from 2+1 to 8+3, or none. Each shard needs its own host.", Example: "4+2",
	parse: func(text string, a *metapb.Attributes) error {
		if _, err := packpb.ParseEncoding(text); err != nil || text == "" {
			return fmt.Errorf("invalid encoding %q: use none or K+M, from 2+1 to 8+3 (for example, 4+2)", text)
		}
		a.Encoding = text
		return nil
	},
	view: func(a *metapb.Attributes, v *View) { v.Encoding = a.GetEncoding() },
	text: func(v View) string { return v.Encoding },
}, {
	Name: "compression", Usage: "compression of idle data: zstd or none",
	Syntax: "zstd|none", Help: "compression of idle data, with or without erasure coding",
	Label: "Compression", Hint: "Compresses idle data, with or without erasure coding.", Choices: []string{packpb.None, packpb.Zstd},
	parse: func(text string, a *metapb.Attributes) error {
		if packpb.CheckCompression(text) != nil || text == "" {
			return fmt.Errorf("invalid compression %q: must be zstd or none", text)
		}
		a.Compression = text
		return nil
	},
	view: func(a *metapb.Attributes, v *View) { v.Compression = a.GetCompression() },
	text: func(v View) string { return v.Compression },
}}
