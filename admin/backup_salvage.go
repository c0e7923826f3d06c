package admin

import (
	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/internal/english"
)

// Salvaging returns a view of the repository from which restores write zeros in place of damaged
// data, instead of failing. The caller must report Lost afterwards.
func (r *Repository) Salvaging() *Repository {
	view := *r
	view.repo = r.repo.Salvaging()
	return &view
}

// Lost returns the ranges that restores from a salvaging view have replaced with zeros, by volume
// and offset. If there are any, it also returns an error with the code Damaged.
func (r *Repository) Lost() (lost []views.LostRange, _ error) {
	var total uint64
	for _, part := range r.repo.Lost() {
		lost, total = append(lost, views.LostRange(part)), total+uint64(part.Length)
	}
	if len(lost) == 0 {
		return nil, nil
	}
	return lost, Errorf(Damaged, "%s in %s could not be read, and was replaced with zeros; check the restored data before you use it",
		size.Format(total), english.Count(len(lost), "range"))
}
