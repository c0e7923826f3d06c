package PVE::Storage::Plugin;

# A stand-in for the contract test. It has no methods, so the test fails if the plugin relies on an
# inherited one.

use v5.36;

our @SHARED_STORAGE;

1;
