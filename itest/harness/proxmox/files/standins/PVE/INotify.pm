package PVE::INotify;

# A stand-in for the contract test.

use v5.36;

sub nodename () { return $ENV{NODE} }

1;
