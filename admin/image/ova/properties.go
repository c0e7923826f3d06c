package ova

import (
	"cmp"
	"slices"
	"strings"
)

// content is a virtual system or a collection of them, with the properties that a deployment sets.
type content struct {
	Products    []productElement `xml:"ProductSection"`
	Systems     []content        `xml:"VirtualSystem"`
	Collections []content        `xml:"VirtualSystemCollection"`
}

type productElement struct {
	Class      string            `xml:"class,attr"`
	Instance   string            `xml:"instance,attr"`
	Properties []propertyElement `xml:"Property"`
}

type propertyElement struct {
	Key     string `xml:"key,attr"`
	Default string `xml:"value,attr"`
	Values  []struct {
		Value          string `xml:"value,attr"`
		Configurations string `xml:"configuration,attr"`
	} `xml:"Value"`
}

type configurationElement struct {
	ID      string `xml:"id,attr"`
	Default string `xml:"default,attr"`
}

// maxIndirections bounds a chain of properties that refer to each other.
const maxIndirections = 8

// expand replaces ${KEY} by the value that a deployment with the defaults would give the property.
func (e *envelope) expand(text string) string {
	for range maxIndirections {
		key, isReference := strings.CutPrefix(strings.TrimSpace(text), "${")
		if !isReference {
			break
		}
		text = e.value(strings.TrimSuffix(key, "}"), e.defaultConfiguration())
	}
	return text
}

// defaultConfiguration returns the configuration that is marked as the default, or else the first.
func (e *envelope) defaultConfiguration() (id string) {
	for _, c := range e.Configurations {
		if c.Default == "true" || c.Default == "1" {
			return c.ID
		}
		id = cmp.Or(id, c.ID)
	}
	return id
}

// value returns the value of the outermost property with a key, which may be qualified by the class
// and the instance of its product. It is empty if there is none.
func (c *content) value(key, configuration string) string {
	for _, product := range c.Products {
		for _, p := range product.Properties {
			if key == p.Key || key == strings.Trim(product.Class+"."+p.Key+"."+product.Instance, ".") {
				return p.value(configuration)
			}
		}
	}
	for _, inner := range slices.Concat(c.Collections, c.Systems) {
		if value := inner.value(key, configuration); value != "" {
			return value
		}
	}
	return ""
}

func (p *propertyElement) value(configuration string) string {
	for _, v := range p.Values {
		if slices.Contains(strings.Fields(v.Configurations), configuration) {
			return v.Value
		}
	}
	return p.Default
}
