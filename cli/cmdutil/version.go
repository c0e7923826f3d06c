package cmdutil

// Release is the number of this release. The Makefile reads it from this line.
const Release = "0.7.0"

// Version is what the program reports, normally the release and the commit. Main sets it.
var Version = Release
