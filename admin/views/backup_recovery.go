package views

import "time"

// LostRange is a range of a volume or file that a salvage could not read, in bytes.
type LostRange struct {
	Volume string `json:"volume"` // its name in the repository
	Offset int64  `json:"offset"`
	Length int64  `json:"length"`
}

// BackupLocks is the result of renewing the object locks of a repository.
type BackupLocks struct {
	Objects int       `json:"objects"`
	Until   time.Time `json:"locked_until"`
	Next    time.Time `json:"renew_at"`
}
