package ova

import (
	"cmp"
	"fmt"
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

// properties has the values that a deployment with the defaults would use, by key.
type properties map[string]string

// expand replaces ${KEY} by the value of the property.
func (values properties) expand(text string) string {
	for range maxIndirections {
		key, isReference := strings.CutPrefix(strings.TrimSpace(text), "${")
		if !isReference {
			break
		}
		text = values[strings.TrimSuffix(key, "}")]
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

// add adds each property under its key, and under the key qualified by the class and the instance
// of its product. The outermost value wins.
func (values properties) add(c *content, configuration string) {
	for _, product := range c.Products {
		for _, p := range product.Properties {
			for _, key := range []string{p.Key, fmt.Sprintf("%.255s.%s.%.255s", product.Class, p.Key, product.Instance)} {
				key = strings.Trim(key, ".")
				values[key] = cmp.Or(values[key], p.value(configuration))
			}
		}
	}
	for _, inner := range slices.Concat(c.Collections, c.Systems) {
		values.add(&inner, configuration)
	}
}

func (p *propertyElement) value(configuration string) string {
	for _, v := range p.Values {
		if slices.Contains(strings.Fields(v.Configurations), configuration) {
			return v.Value
		}
	}
	return p.Default
}
