package wire

import "pstorage/cs/storeapi"

// history executes OpHistory.
func history(e storeapi.DataPath, r *request, rep *reply) {
	h := storeapi.HistoryOf(e, r.chunk)
	if r.flags&FlagFormer != 0 {
		rep.aux1 = h.CleanAt()
		return
	}
	if h.Clean(r.version) {
		rep.aux0 = Clean
	}
	rep.aux1 = h.Unchanged(r.version, r.epoch, r.offset)
}
