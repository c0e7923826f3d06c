package api

import (
	"encoding/json"
	"slices"
	"strings"

	"pstorage/admin"
	"pstorage/admin/attr"
)

// AttributeChanges are the attributes of a PATCH request.
//
// The document does not declare them nullable: some generators then send null for every field that
// is not set, which would remove all of an object's attributes. Their clients use Inherit.
type AttributeChanges struct {
	Attributes
	Consent
	Inherit []string `json:"inherit,omitempty" doc:"Attributes to inherit again, such as max_iops. Sending an attribute as null does the same."`
}

// attributeOf returns the name in admin/attr of a field of Attributes.
func attributeOf(field string) (name string, found bool) {
	if field == "replicas_norm" {
		return "replicas", true
	}
	i := slices.IndexFunc(attr.Table, func(a attr.Attribute) bool { return strings.ReplaceAll(a.Name, "-", "_") == field })
	if i < 0 || field == "replicas" {
		return "", false
	}
	return attr.Table[i].Name, true
}

// decode decodes a request that embeds a into plain, which has no UnmarshalJSON, and adds the
// attributes that are null to Inherit.
func (a *AttributeChanges) decode(content []byte, plain any) error {
	if err := json.Unmarshal(content, plain); err != nil {
		return err
	}
	var fields map[string]json.RawMessage
	err := json.Unmarshal(content, &fields)
	for field, value := range fields {
		if _, found := attributeOf(field); string(value) == "null" && (found || field == replicasMin) {
			a.Inherit = append(a.Inherit, field)
		}
	}
	return err
}

// replicasMin is no attribute by itself. Without a value, it has its default.
const replicasMin = "replicas_min"

// UnmarshalJSON tells null from an absent attribute.
func (r *UpdateVolumeRequest) UnmarshalJSON(content []byte) error {
	type plain UpdateVolumeRequest
	return r.decode(content, (*plain)(r))
}

// UnmarshalJSON tells null from an absent attribute.
func (r *UpdateDirectoryRequest) UnmarshalJSON(content []byte) error {
	type plain UpdateDirectoryRequest
	return r.decode(content, (*plain)(r))
}

// values is Attributes.values with the attributes to inherit. A confined token must not remove what
// it cannot set, since that is a limit or a placement that the administrator has chosen.
func (a AttributeChanges) values(s scope) (attr.Values, error) {
	values, err := a.Attributes.values(s)
	if err != nil {
		return nil, err
	}
	for _, field := range slices.Compact(slices.Sorted(slices.Values(a.Inherit))) {
		name, found := attributeOf(field)
		switch {
		case !found && field != replicasMin:
			return nil, problem(admin.Invalid, "inherit: %.60q is not an attribute", field)
		case s.confined() && name != "multi-attach":
			return nil, problem(forbidden, "a confined token cannot remove placement attributes, I/O limits or trash")
		case found && values[name] != "", !found && a.ReplicasMin != nil:
			return nil, problem(admin.Invalid, "%s cannot be both set and inherited", field)
		case found:
			values[name] = attr.Inherit
		case a.ReplicasNorm == nil && !slices.Contains(a.Inherit, "replicas_norm"):
			return nil, problem(admin.Invalid, "replicas_min can be inherited only together with replicas_norm")
		}
	}
	return values, nil
}
