// Package views has the results of administrative operations as plain structs, converted from the
// messages of the metadata servers.
//
// Their JSON is the stable format that scripts read. The command line and the web console make
// their text from nothing else. The golden files in cli/print/testdata hold both forms.
package views
