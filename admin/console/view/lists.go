package view

import (
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// maxWords bounds the work of a search.
const maxWords = 8

// Search is the words that a user looks for, in small letters.
type Search []string

// NewSearch splits what a user has typed.
func NewSearch(text string) Search {
	words := strings.Fields(strings.ToLower(text))
	return words[:min(len(words), maxWords)]
}

// Select returns a new list of the items that have each word of the search in one of their texts.
func Select[T any](all []T, search Search, texts func(T) []string) []T {
	if len(search) == 0 {
		return slices.Clone(all)
	}
	return slices.DeleteFunc(slices.Clone(all), func(item T) bool {
		text := strings.ToLower(strings.Join(texts(item), " "))
		return slices.ContainsFunc(search, func(word string) bool { return !strings.Contains(text, word) })
	})
}

// Pager says which part of a list a page shows.
type Pager struct {
	From, To, Total int    // From counts from 1
	Previous, Next  string // addresses; empty: there is no such page
}

// Paginate returns the part of a list that the parameter asks for, or the nearest one.
func Paginate[T any](all []T, size int, query url.Values, parameter string) ([]T, Pager) {
	pages := max(1, (len(all)+size-1)/size)
	page, _ := strconv.Atoi(query.Get(parameter))
	page = min(max(page, 1), pages)
	p := Pager{From: (page-1)*size + 1, To: min(page*size, len(all)), Total: len(all)}
	if page > 1 {
		p.Previous = With(query, parameter, strconv.Itoa(page-1))
	}
	if page < pages {
		p.Next = With(query, parameter, strconv.Itoa(page+1))
	}
	return all[p.From-1 : p.To], p
}

// With returns the address of the same page with another value of a parameter, at the beginning of
// its list.
func With(query url.Values, parameter, value string) string {
	changed := url.Values{}
	maps.Copy(changed, query)
	changed.Del("page")
	changed.Del("done")
	changed.Set(parameter, value)
	return "?" + changed.Encode()
}
