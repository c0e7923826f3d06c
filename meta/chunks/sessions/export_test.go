package sessions

import "pstorage/meta/fsm/fsmpb"

// Generation returns the present generation of the server's folder; nil: it has none.
func (s *Session) Generation() *fsmpb.Generation { return s.folder.generation() }
