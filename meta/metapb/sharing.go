package metapb

// Reach says which front ends may serve a volume at the same time.
type Reach int

const (
	// OneFrontEnd is the holder of the lease alone.
	OneFrontEnd Reach = iota
	// OneHost is all front ends of the only attached host.
	OneHost
	// SeveralHosts is the front ends of the attached hosts, or with multi-attach those of any host.
	SeveralHosts
)

// Reach applies the volume's attachments and multi-attach. A LUN of a registered target ignores
// them.
func (f *FileInfo) Reach() Reach {
	attached := 0
	for _, a := range f.GetSharing().GetAttachments() {
		if a.State == Attachment_ATTACHED {
			attached++
		}
	}
	switch {
	case f.GetTarget() != "":
	case attached > 1 || f.GetEffective().GetMultiAttach() == MultiAttachOn:
		return SeveralHosts
	case attached == 1:
		return OneHost
	}
	return OneFrontEnd
}
