package activity

import (
	"encoding/hex"

	"github.com/google/uuid"
)

// ClientName formats the ID of a client.
func ClientName(id []byte) string {
	if u, err := uuid.FromBytes(id); err == nil {
		return u.String()
	}
	return hex.EncodeToString(id)
}
