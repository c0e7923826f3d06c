package iscsi

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"pstorage/blockstore/block"
)

// named is a catalog of volumes with these names, and of a snapshot "now" of each.
type named []string

func (n named) List(context.Context) (list []block.VolumeInfo, err error) {
	for _, name := range n {
		list = append(list, block.VolumeInfo{Name: name})
	}
	return list, nil
}

func (n named) Lookup(_ context.Context, name string) (block.VolumeInfo, error) {
	if !slices.Contains(n, strings.TrimSuffix(name, "@now")) {
		return block.VolumeInfo{}, block.ErrNotFound
	}
	return block.VolumeInfo{Name: name}, nil
}

func (named) Open(context.Context, string) (block.Device, block.VolumeInfo, error) {
	return nil, block.VolumeInfo{}, block.ErrNotFound
}

// Initiators write names in small letters, and refuse spaces, underscores and other characters.
func TestAVolumesTargetIsFoundByAnySpelling(t *testing.T) {
	v := New(Config{Catalog: named{"DB_1", "WEB", "a", "my vol", "gr\u00f6n", "web", "Two", "TWO", strings.Repeat("x", 223)}}).cfg.Targets
	for spelling, want := range map[string]string{
		"a": "a", "A": "a", "DB_1": "DB_1", "db_1": "DB_1", "db-1": "DB_1", "my vol": "my vol",
		"My-Vol": "my vol", "my_vol": "my vol", "grf6n": "gr\u00f6n", "gr\u00f6n": "gr\u00f6n",
		"web": "web", "WEB": "WEB", "Web": "web", // a host that has logged in to WEB by that name can continue
		"TWO": "TWO", "Two": "Two", "two": "",
		"a@now": "a@now", "a:now": "a@now", "db-1:now": "DB_1@now", "DB_1@now": "DB_1@now", "a:then": "", "b": "", "b:now": "", ":now": "",
	} {
		info, err := v.Lookup(t.Context(), strings.ToUpper(DefaultPrefix)+spelling)
		switch {
		case want == "" && !errors.Is(err, block.ErrNotFound), want != "" && (err != nil || info.LUNs[0].Volume != want):
			t.Errorf("%s: %+v, %v; want volume %q", spelling, info, err, want)
		case want != "":
			if again, err := v.Lookup(t.Context(), info.Name); err != nil || again.Name != info.Name || again.LUNs[0].Volume != want {
				t.Errorf("%s: by the name that it has then: %+v, %v", spelling, again, err)
			}
		}
	}
}

func TestOnlyWhatCanBeLoggedInToIsListed(t *testing.T) {
	v := New(Config{Catalog: named{"DB_1", "WEB", "a", "my vol", "web", "Two", "TWO", strings.Repeat("x", 223)}}).cfg.Targets
	list, err := v.List(t.Context())
	if err != nil || len(list) != 8 {
		t.Fatalf("%d targets, %v", len(list), err)
	}
	var listed []string
	for i := range list {
		if x := &list[i]; !x.Unlisted {
			name := x.Spelled()
			listed = append(listed, strings.TrimPrefix(name, DefaultPrefix))
			if again, err := v.Lookup(t.Context(), name); err != nil || again.Validate() != nil || again.LUNs[0].Volume != x.LUNs[0].Volume {
				t.Errorf("%s is listed: %+v, %v", name, again, err)
			}
		}
	}
	if want := []string{"db-1", "a", "my-vol", "web"}; !slices.Equal(listed, want) {
		t.Errorf("listed %q, want %q", listed, want)
	}
}

func TestInitiatorsAreToldTheSpellingThatAllTake(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		p.Server.cfg.Catalog = alias{p.shelf}
		p.Server.cfg.Targets = &volumeTargets{catalog: p.Server.cfg.Catalog, prefix: DefaultPrefix}
		c := p.client()
		c.login(normalKeys[0], "SessionType=Discovery")
		if got := c.ask("SendTargets=All"); !slices.Equal(got, []string{"TargetName=" + DefaultPrefix + "my-disk", "TargetAddress=pipe,1"}) {
			t.Errorf("answered %q", got)
		}
		for _, name := range []string{"My Disk", "my-disk"} {
			c := p.session(normalKeys[0], "TargetName="+DefaultPrefix+name)
			if data := c.good([]byte{0x12, 1, 0x83, 1, 0, 0}, 256, nil); !strings.Contains(string(data), DefaultPrefix+"my-disk\x00") {
				t.Errorf("names of the target: %q", data)
			}
		}
	})
}

// alias is a shelf whose only volume, "disk", is called "My Disk".
type alias struct{ *shelf }

func (a alias) List(context.Context) ([]block.VolumeInfo, error) {
	return []block.VolumeInfo{{Name: "My Disk"}}, nil
}

func (a alias) Open(ctx context.Context, name string) (block.Device, block.VolumeInfo, error) {
	if name != "My Disk" {
		return nil, block.VolumeInfo{}, block.ErrNotFound
	}
	return a.shelf.Open(ctx, "disk")
}

// reusedName is a shelf on which every name leads to one volume.
type reusedName struct {
	*shelf
	volume string
}

func (r *reusedName) Lookup(context.Context, string) (block.VolumeInfo, error) {
	return shelfInfo(r.volume, r.devs[r.volume]), nil
}

func (r *reusedName) Open(ctx context.Context, _ string) (block.Device, block.VolumeInfo, error) {
	return r.shelf.Open(ctx, r.volume)
}

func TestALoginByAReusedNameGetsTheNewDisk(t *testing.T) {
	within(t, Config{}, func(t *testing.T, p *portal) {
		catalog := &reusedName{newShelf("a", "b"), "a"}
		p.Server.cfg.Catalog = catalog
		first := p.session()
		first.good(write10(0, 1), 0, slices.Repeat([]byte{7}, 512))
		catalog.volume = "b"
		for c, want := range map[*client]byte{first: 7, p.named("second"): 0} {
			if got := c.good(read10(0, 1), 512, nil)[0]; got != want {
				t.Errorf("read %d, want %d", got, want)
			}
		}
	})
}

// unlisted is a catalog that lists none of its volumes.
type unlisted struct{ named }

func (unlisted) List(context.Context) ([]block.VolumeInfo, error) { return nil, nil }

func TestTheSnapshotOfAnUnlistedVolumeIsFoundWithAColon(t *testing.T) {
	v := New(Config{Catalog: unlisted{named{"lun"}}}).cfg.Targets
	if info, err := v.Lookup(t.Context(), DefaultPrefix+"lun:now"); err != nil || info.LUNs[0].Volume != "lun@now" {
		t.Errorf("%+v, %v", info, err)
	}
}
