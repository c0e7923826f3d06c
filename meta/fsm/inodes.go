package fsm

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"

	"pstorage/meta/fsm/fsmpb"
)

const (
	// MaxLink is the longest target of a symbolic link.
	MaxLink = 4095
	// MaxAttributes is the most bytes of a file's extended attributes, names and values together.
	MaxAttributes = 4096
	// removedFolder has files that were removed while a client used them. Part of the format.
	removedFolder = "/.removed"
	// Permissions of what was created without any.
	defaultMode       = 0o600
	defaultFolderMode = 0o755
	permissions       = 0o7777
	setgid            = 0o2000
)

// PosixOf returns owner, permissions and times of a file or directory.
func PosixOf(n *fsmpb.Node) *fsmpb.Posix {
	if n.Posix != nil {
		return n.Posix
	}
	p := &fsmpb.Posix{Mode: defaultMode, Accessed: n.Created * 1e9, Modified: n.Created * 1e9, Changed: n.Created * 1e9}
	if n.Directory {
		p.Mode = defaultFolderMode
	}
	return p
}

// touch notes that the entries of a directory have changed.
func (tx *txn) touch(folder uint64, now int64) {
	n := tx.node(folder)
	n.Posix = PosixOf(n)
	n.Posix.Modified, n.Posix.Changed = now, now
	tx.putNode(folder, n)
}

// newPath returns the path that a name in a directory has, if something can have it.
func (tx *txn) newPath(folder uint64, name string) (string, error) {
	switch n := tx.node(folder); {
	case n == nil:
		return "", fmt.Errorf("directory %d: %w", folder, ErrNotFound)
	case !n.Directory:
		return "", fmt.Errorf("%s: %w", tx.pathOf(folder), ErrNotFolder)
	case len(name) > MaxName:
		return "", fmt.Errorf("%s: %w", shorten(name), ErrTooLong)
	}
	if err := checkName(name); err != nil {
		return "", err
	}
	path := strings.TrimSuffix(tx.pathOf(folder), "/") + "/" + name
	if strings.Count(path, "/") > MaxDepth || len(path) > MaxPath {
		return "", fmt.Errorf("%s: %w", shorten(path), ErrTooLong)
	}
	return path, nil
}

// entry returns what has a name in a directory, with its number. id is the number that the caller
// expects; 0: any.
func (tx *txn) entry(folder uint64, name string, id uint64) (uint64, *fsmpb.Node, error) {
	if f := tx.node(folder); f != nil && !f.Directory {
		return 0, nil, fmt.Errorf("%s: %w", tx.pathOf(folder), ErrNotFolder)
	}
	have := number(tx.names.Get(nameKeyOf(folder, name)))
	n := tx.node(have)
	if n == nil || id != 0 && id != have {
		return 0, nil, fmt.Errorf("%s in directory %d: %w", shorten(name), folder, ErrNotFound)
	}
	return have, n, nil
}

// makeInode creates a small file, a directory or a symbolic link.
func (tx *txn) makeInode(c *fsmpb.MakeInode) (*File, error) {
	path, err := tx.newPath(c.Folder, c.Name)
	if err != nil {
		return nil, err
	}
	if id, n, err := tx.entry(c.Folder, c.Name, 0); err == nil {
		if n.Token == c.Token && c.Token != 0 {
			return tx.file(id, n), nil
		}
		return nil, fmt.Errorf("%s: %w", path, ErrExists)
	}
	if len(c.Link) > MaxLink || c.Link != "" && c.Directory || c.Posix.GetMode()&^permissions != 0 || len(c.Posix.GetAttributes()) > 0 {
		return nil, fmt.Errorf("%s: invalid symbolic link (%d bytes, mode %o): %w", path, len(c.Link), c.Posix.GetMode(), ErrInvalid)
	}
	n := &fsmpb.Node{Parent: c.Folder, Name: c.Name, Directory: c.Directory, Own: &fsmpb.Attributes{}, Created: c.Posix.GetChanged() / 1e9,
		Posix: c.Posix, Link: c.Link, Token: c.Token}
	if !c.Directory {
		n.Layers, n.Clean, n.ChunkSize = []uint32{FirstLayer}, true, tx.policyFrom(n.Own, c.Folder).ChunkSize
		n.Initiators = tx.nobodyKnows()
	}
	if !c.Directory && c.Link == "" {
		n.Small = 1
	}
	inheritGroup(n, PosixOf(tx.node(c.Folder)))
	id := tx.count(lastNodeKey)
	tx.putNode(id, n)
	tx.put(tx.names, nameKeyOf(c.Folder, c.Name), nodeKey(id))
	tx.touch(c.Folder, c.Posix.GetChanged())
	return tx.file(id, n), nil
}

// inheritGroup: what is made in a directory with the setgid bit gets its group, and a directory the
// bit too.
func inheritGroup(n *fsmpb.Node, folder *fsmpb.Posix) {
	if folder.Mode&setgid == 0 || n.Posix == nil {
		return
	}
	if n.Posix.Gid = folder.Gid; n.Directory {
		n.Posix.Mode |= setgid
	}
}

// changeInode changes permissions, owner, times, or one extended attribute.
func (tx *txn) changeInode(c *fsmpb.ChangeInode) (*File, error) {
	n := tx.node(c.Id)
	if n == nil || !isLinked(n) {
		return nil, fmt.Errorf("file %d: %w", c.Id, ErrNotFound)
	}
	p := PosixOf(n)
	if c.Mode != nil {
		if p.Mode = *c.Mode; p.Mode&^permissions != 0 {
			return nil, fmt.Errorf("mode %o: %w", p.Mode, ErrInvalid)
		}
	}
	if err := changeAttribute(p, c); err != nil {
		return nil, fmt.Errorf("%s: attribute %s: %w", tx.pathOf(c.Id), shorten(c.Attribute), err)
	}
	set(&p.Uid, c.Uid)
	set(&p.Gid, c.Gid)
	set(&p.Accessed, c.Accessed)
	set(&p.Modified, c.Modified)
	p.Changed = c.Now
	n.Posix = p
	tx.putNode(c.Id, n)
	return tx.file(c.Id, n), nil
}

func set[T any](to, from *T) {
	if from != nil {
		*to = *from
	}
}

// What ChangeInode does with an extended attribute: metapb.AttributeChange. Part of the format.
const (
	attributeSet = iota + 1
	attributeCreate
	attributeReplace
	attributeRemove
)

func changeAttribute(p *fsmpb.Posix, c *fsmpb.ChangeInode) error {
	_, there := p.Attributes[c.Attribute]
	switch {
	case c.How == 0:
		return nil
	case c.How > attributeRemove || len(c.Attribute) > MaxName || checkName(strings.ReplaceAll(c.Attribute, "/", "_")) != nil:
		return ErrInvalid
	case there && c.How == attributeCreate:
		return ErrExists
	case !there && c.How >= attributeReplace:
		return ErrNoAttribute
	case c.How == attributeRemove:
		delete(p.Attributes, c.Attribute)
		return nil
	}
	all := len(c.Attribute) + len(c.Value)
	for name, value := range p.Attributes {
		if name != c.Attribute {
			all += len(name) + len(value)
		}
	}
	if all > MaxAttributes {
		return ErrAttributesFull
	}
	if p.Attributes == nil {
		p.Attributes = map[string][]byte{}
	}
	p.Attributes[c.Attribute] = c.Value
	return nil
}

// removeName removes a file or an empty directory. The file of a client that holds it stays until
// that client closes it.
func (tx *txn) removeName(c *fsmpb.RemoveName) (*File, error) {
	id, n, err := tx.entry(c.Folder, c.Name, c.Id)
	if err != nil {
		return nil, err
	}
	if err := tx.removable(id, n, c); err != nil {
		return nil, fmt.Errorf("%s: %w", tx.pathOf(id), err)
	}
	gone := tx.file(id, n)
	tx.unname(id, n, c)
	tx.touch(c.Folder, c.Now)
	return gone, nil
}

// removable returns the reason why a name cannot be removed, if there is one.
func (tx *txn) removable(id uint64, n *fsmpb.Node, c *fsmpb.RemoveName) error {
	switch {
	case n.Directory && !c.Directory:
		return ErrIsFolder
	case !n.Directory && c.Directory:
		return ErrNotFolder
	case n.Directory && !tx.isEmpty(id):
		return ErrNotEmpty
	case n.Directory:
		return nil
	case n.Target != "":
		return fmt.Errorf("LUN of target %s: %w", n.Target, ErrInUse)
	case n.Epoch != c.Epoch:
		return ErrConflict
	}
	keeps := c.KeepSnapshots && tx.hasUserSnapshots(id)
	if err := tx.checkUnmirrored(id, n, "deleted"); err != nil {
		return err
	}
	if err := tx.unprotected(id); err != nil && !keeps {
		return err
	}
	if err := tx.uncloned(id); err != nil && !keeps && !tx.isDeletableOnClose(id, n, c.Client) {
		return err
	}
	if _, folder, err := tx.find(removedFolder); err == nil && !folder.Directory {
		return fmt.Errorf("%s is not a directory: %w", removedFolder, ErrInUse)
	}
	return nil
}

// isEmpty reports whether a directory has no entries.
func (tx *txn) isEmpty(folder uint64) bool {
	key, _ := tx.names.Cursor().Seek(nodeKey(folder))
	return !bytes.HasPrefix(key, nodeKey(folder))
}

// unname takes a removable node's name from it. The node is deleted, unless the client that removes
// it has it open.
func (tx *txn) unname(id uint64, n *fsmpb.Node, c *fsmpb.RemoveName) {
	t := KeptSnapshots{tx}.trashRecord(id, n, c)
	if n.Holder == nil || len(c.Client) == 0 || !bytes.Equal(n.Holder.Id, c.Client) {
		tx.discardUnnamed(id, n, t, c.Now/1e9)
		return
	}
	folder, _, err := tx.find(removedFolder)
	if err != nil {
		f, err := tx.create(&fsmpb.CreateNode{Path: removedFolder, Directory: true, Created: c.Now / 1e9})
		if err != nil {
			tx.fail(err)
			return
		}
		folder = f.ID
	}
	restrictFormerStates(tx, id, &fsmpb.Trash{Exports: tx.restrictions(tx.pathOf(id)), Attachments: n.Attachments})
	if n.Removed, n.Unlinked = true, t; t != nil && t.Directory == 0 {
		t.Directory, t.Path = n.Parent, tx.pathOf(n.Parent)
	}
	tx.move(id, n, folder, strconv.FormatUint(id, 10))
}

// closeRemoved deletes a file without a name when its holder has closed it. A snapshot that was
// taken meanwhile, and is protected or has clones, keeps it.
func (tx *txn) closeRemoved(id uint64, n *fsmpb.Node) {
	if n.Removed && (n.KeepsName || tx.unprotected(id) == nil && tx.uncloned(id) == nil) {
		tx.discardUnnamed(id, n, tx.trashRecord(id, n), PosixOf(n).Changed/1e9)
	}
}

// discardUnnamed moves a file to the trash, or deletes it if it has no record for that.
func (tx *txn) discardUnnamed(id uint64, n *fsmpb.Node, t *fsmpb.Trash, now int64) {
	if t != nil {
		tx.moveToTrash(id, t)
	} else {
		tx.deleteUnnamed(id, n, now)
	}
}

// WasDeleted tells whether a file is known to have been deleted. Recovered metadata know nothing of
// the files that they may lack.
func (v *View) WasDeleted(file uint64) bool {
	return file <= v.LastNode() && v.node(file) == nil && !v.lacks(file) && v.err == nil
}

// LastNode returns the highest number that a file or directory has had.
func (v *View) LastNode() uint64 { return number(v.cluster.Get(lastNodeKey)) }
