package api

import (
	"cmp"
	"context"

	"pstorage/admin"
	"pstorage/admin/views"
)

// Directory contains volumes, which inherit its attributes.
type Directory struct {
	Name  string `json:"name"`
	Quota *Quota `json:"quota,omitempty" doc:"Its own quota."`
	Attributes
}

func (c *caller) newDirectory(d views.Volume) Directory {
	out := Directory{Name: d.Name, Attributes: newAttributes(d.View)}
	if quotas := c.scope.quotas(d.Quotas); len(quotas) > 0 && quotas[0].Directory == d.Name {
		out.Quota = &quotas[0]
	}
	return out
}

func (c *caller) directoryReply(d views.Volume) *tagged[Directory] {
	return &tagged[Directory]{revisionTag(d.Revision), c.newDirectory(d)}
}

// DirectoryPath names a directory in a URL.
type DirectoryPath struct {
	Directory string `path:"directory" doc:"A name, with each slash encoded as %2F."`
}

// CreateDirectoryRequest describes a new directory.
type CreateDirectoryRequest struct {
	Name  string `json:"name" doc:"Its parent must exist."`
	Quota uint64 `json:"quota,omitempty" doc:"The maximum total size of the volumes below it. It requires the admin role."`
	Attributes
	Consent
}

// UpdateDirectoryRequest has the properties of a directory to change.
type UpdateDirectoryRequest struct {
	Quota *uint64 `json:"quota,omitempty" doc:"The maximum total size of the volumes below it. 0 removes the quota."`
	AttributeChanges
}

// cleanDirectory returns the directory with a name that the scope has checked.
func (c *caller) cleanDirectory(ctx context.Context, name string) (views.Volume, error) {
	d, err := c.admin.Volume(ctx, name)
	if err == nil && !d.Directory {
		err = notFound("directory", name)
	}
	return d, missing(err, "directory", name)
}

func (c *caller) directory(ctx context.Context, given string) (views.Volume, error) {
	name, err := c.scope.name(given)
	if err != nil {
		return views.Volume{}, err
	}
	return c.cleanDirectory(ctx, name)
}

// directoryToChange returns a directory, and the context in which to change it.
func (c *caller) directoryToChange(ctx context.Context, given string, condition Conditional) (context.Context, views.Volume, error) {
	d, err := c.directory(ctx, given)
	if err != nil {
		return nil, d, err
	}
	ctx, err = condition.on(ctx, d)
	return ctx, d, cmp.Or(c.scope.checkBelow(d.Name), err)
}

func (c *caller) listDirectories(ctx context.Context, in *struct {
	Subtree
	Paging
}) (*reply[Page[Directory]], error) {
	found, next, err := c.entries(ctx, in.Subtree, in.Paging, nil, func(v views.Volume) bool { return v.Directory })
	return newPage(views.Map(found, c.newDirectory), next), err
}

func (c *caller) getDirectory(ctx context.Context, in *struct{ DirectoryPath }) (*tagged[Directory], error) {
	d, err := c.directory(ctx, in.Directory)
	return c.directoryReply(d), err
}

func (c *caller) createDirectory(ctx context.Context, in *body[CreateDirectoryRequest]) (*created[Directory], error) {
	name, err := c.scope.newName(in.Body.Name)
	values, invalid := in.Body.values(c.scope)
	if err = cmp.Or(err, invalid); err == nil && in.Body.Quota > 0 {
		err = c.require(admins, "a quota")
	}
	if err != nil {
		return nil, err
	}
	d, err := c.admin.CreateDirectoryWith(ctx, name, in.Body.options(values))
	if err == nil && in.Body.Quota > 0 {
		d, err = c.admin.SetQuota(ctx, name, in.Body.Quota)
	}
	return c.directoryReply(d).at("directories", name), err
}

func (c *caller) updateDirectory(ctx context.Context, in *struct {
	DirectoryPath
	Conditional
	Body UpdateDirectoryRequest
}) (*tagged[Directory], error) {
	first, d, err := c.directoryToChange(ctx, in.Directory, in.Conditional)
	values, invalid := in.Body.values(c.scope)
	if err = cmp.Or(err, invalid); err == nil && len(values) > 0 {
		d, err = c.admin.SetAttributes(first, d.Name, in.Body.options(values))
	}
	if err == nil && in.Body.Quota != nil {
		d, err = c.admin.SetQuota(in.next(ctx, d), d.Name, *in.Body.Quota)
	}
	return c.directoryReply(d), err
}

func (c *caller) deleteDirectory(ctx context.Context, in *struct {
	DirectoryPath
	Conditional
}) (*struct{}, error) {
	ctx, d, err := c.directoryToChange(ctx, in.Directory, in.Conditional)
	if err != nil {
		return nil, err
	}
	if c.newDirectory(d).Quota != nil { // it could be created again without one
		if err := c.require(admins, "deleting a directory that has a quota"); err != nil {
			return nil, err
		}
	}
	// The revision keeps the request from deleting a volume that has taken the name.
	ctx = admin.If(ctx, admin.Condition{Volume: d.Name, Revision: d.Revision})
	return nil, c.admin.RemoveVolume(ctx, &admin.RemoveVolumePlan{Volume: d})
}
