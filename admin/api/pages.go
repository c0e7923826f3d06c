package api

import (
	"cmp"
	"context"
	"encoding/base64"
	"slices"
	"unicode/utf8"

	"pstorage/admin"
	"pstorage/admin/views"
)

const (
	// scanBatch is how many entries a list reads at a time once it has had to skip some.
	scanBatch = 1000
	// maxBatches bounds the work for one page.
	maxBatches = 20
)

// Paging selects a page of a list.
type Paging struct {
	Limit int    `query:"limit" minimum:"1" maximum:"1000" default:"100" doc:"The maximum number of items."`
	After string `query:"after" doc:"The value of next in the previous page."`
}

// Page is a part of a list.
type Page[T any] struct {
	Items []T    `json:"items"`
	Next  string `json:"next,omitempty" doc:"Pass it as after to get the next page, even if this one is not full. The last page has none."`
}

// position decodes the cursor.
func (p Paging) position() (string, error) {
	position, err := base64.RawURLEncoding.DecodeString(p.After)
	if err != nil || !utf8.Valid(position) {
		return "", errCursor
	}
	return string(position), nil
}

var errCursor = problem(admin.Invalid, "invalid value of after: use the value of next in the previous page of the same list")

func newPage[T any](items []T, next string) *reply[Page[T]] {
	if items == nil {
		items = []T{}
	}
	return &reply[Page[T]]{Page[T]{items, base64.RawURLEncoding.EncodeToString([]byte(next))}}
}

// pageOf returns a page of a complete list, in the order of a unique key.
func pageOf[T any](all []T, p Paging, key func(T) string) (*reply[Page[T]], error) {
	after, err := p.position()
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(item T) bool { return key(item) <= after })
	slices.SortFunc(all, func(a, b T) int { return cmp.Compare(key(a), key(b)) })
	if len(all) <= p.Limit {
		return newPage(all, ""), nil
	}
	return newPage(all[:p.Limit], key(all[p.Limit-1])), nil
}

// Subtree selects the part of the namespace that a list covers.
type Subtree struct {
	Directory string `query:"directory" doc:"The default is the directory of a confined token, and otherwise the root."`
	Recursive bool   `query:"recursive" default:"true" doc:"Include subdirectories."`
}

// entries returns a page of the entries of the namespace that keep accepts, and the position of the
// next page.
func (c *caller) entries(ctx context.Context, in Subtree, p Paging, labels []string,
	keep func(views.Volume) bool) (found []views.Volume, next string, _ error) {
	directory, err := c.scope.directory(in.Directory)
	if err != nil {
		return nil, "", err
	}
	if next, err = p.position(); err != nil || next != "" && !scope(directory).contains(next) {
		return nil, "", errCursor
	}
	for batch, limit := 0, p.Limit; batch < maxBatches; batch, limit = batch+1, nextBatch(batch, p.Limit-len(found)) {
		filter := admin.Filter{Labels: labels, Limit: limit, After: next}
		page, err := c.admin.VolumePage(ctx, directory, admin.ListOptions{Recursive: in.Recursive, Brief: true, Filter: filter})
		if err != nil {
			return nil, "", missing(err, "directory", directory)
		}
		kept := slices.DeleteFunc(page.Items, func(v views.Volume) bool { return !keep(v) || v.Name == directory }) // a volume lists as itself
		if found == nil {
			found = kept // saves a copy
		} else {
			found = append(found, kept...)
		}
		if len(found) > p.Limit {
			return found[:p.Limit], found[p.Limit-1].Name, nil
		}
		if next = page.Next; next == "" || len(found) == p.Limit {
			break
		}
	}
	return found, next, nil
}

// nextBatch returns how many entries to read after a batch. A few directories among volumes must
// not double the cost of a page, so the second batch is small.
func nextBatch(batch, lacking int) int {
	if batch == 0 {
		return min(2*lacking, scanBatch)
	}
	return scanBatch
}

// missing replaces the message of a NotFound error, which would suggest commands.
func missing(err error, kind, name string) error {
	if admin.CodeOf(err) == admin.NotFound {
		return notFound(kind, name)
	}
	return err
}
