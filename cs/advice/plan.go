package advice

import (
	"cmp"
	"fmt"
	"slices"

	"pstorage/cs/store"
)

const (
	megabyte = 1 << 20
	// reserveShare is the part of an SSD that stays free, since a full one is slow: a tenth.
	reserveShare = 10
	// MaxJournal is the size beyond which a journal gains nothing, in bytes. It is emptied every 30
	// s, or when it is half full, and a rotating disk takes some 250 MB a second.
	MaxJournal = 16 << 30
	// minCache is the size below which a read cache is not worth its memory.
	minCache = 1 << 30
)

// Space is a file system.
type Space struct {
	Dir   string `json:"path"`
	Total int64  `json:"total"` // bytes
	Free  int64  `json:"free"`
}

// Journal is the proposed write journal of a chunk server.
type Journal struct {
	Server Space `json:"server"`
	Size   int64 `json:"size"` // bytes, in whole MB
}

// Share is how one SSD is divided, in bytes.
type Share struct {
	Space
	Journals []Journal `json:"journals"`
	Cache    int64     `json:"cache"`
	Reserved int64     `json:"reserved"`
}

// JournalBytes returns the size of all journals together.
func (s Share) JournalBytes() (sum int64) {
	for _, j := range s.Journals {
		sum += j.Size
	}
	return sum
}

func (s Share) usable() int64 { return max(0, s.Free-s.Reserved) }
func (s Share) left() int64   { return s.usable() - s.JournalBytes() }

// Divide gives each chunk server a journal on one of the SSDs, and puts a read cache of at most
// maxCache bytes on the SSD that has the most left; 0: no cache is wanted. On that SSD, journals
// get at most half of the space. It fails if the journals do not fit.
func Divide(servers, ssds []Space, maxCache int64) ([]Share, error) {
	if len(ssds) == 0 {
		return nil, nil
	}
	shares := make([]Share, len(ssds))
	for i, ssd := range ssds {
		shares[i] = Share{Space: ssd, Reserved: ssd.Total / reserveShare, Journals: []Journal{}}
	}
	for _, server := range servers {
		s := best(shares, func(s Share) int64 { return s.usable() / int64(len(s.Journals)+1) })
		s.Journals = append(s.Journals, Journal{Server: server})
	}
	for i := range shares {
		if err := shares[i].sizeJournals(shares[i].usable()); err != nil {
			return nil, err
		}
	}
	if maxCache > 0 {
		best(shares, Share.left).addCache(maxCache)
	}
	return shares, nil
}

// best returns the first share with the highest score.
func best(shares []Share, score func(Share) int64) *Share {
	top := slices.MaxFunc(shares, func(a, b Share) int { return cmp.Compare(score(a), score(b)) })
	return &shares[slices.IndexFunc(shares, func(s Share) bool { return score(s) == score(top) })]
}

// sizeJournals divides some bytes by the sizes of the disks, as the cluster divides writes.
func (s *Share) sizeJournals(bytes int64) error {
	spare := bytes - int64(len(s.Journals))*store.MinJournal
	if spare < 0 {
		return fmt.Errorf("%s does not have enough free space for %d write journals of at least %d MiB each (10%% of the file system is kept free)",
			s.Dir, len(s.Journals), store.MinJournal/megabyte)
	}
	var disks float64
	for _, j := range s.Journals {
		disks += float64(max(j.Server.Total, 1))
	}
	for i, j := range s.Journals {
		size := store.MinJournal + int64(float64(spare)*float64(max(j.Server.Total, 1))/disks)
		s.Journals[i].Size = min(size, MaxJournal) / megabyte * megabyte
	}
	return nil
}

// addCache leaves the journals at most half of the SSD, and gives the rest to the cache, unless
// that would be too little for either.
func (s *Share) addCache(limit int64) {
	halved := *s
	halved.Journals = slices.Clone(s.Journals)
	if halved.sizeJournals(s.usable()/2) == nil && halved.left() >= minCache {
		halved.Cache = min(halved.left(), limit) / megabyte * megabyte
		*s = halved
	}
}
