# Runs in the guest: the tests that need bonds and VLANs. Their hosts are network namespaces.
set -e
modprobe bonding max_bonds=0
modprobe -a 8021q bridge veth tun
export PSTORAGE_TEST_PROGRAM=$(ls "$PWD"/* | grep -v -e '\.test$' -e '/script$') TMPDIR=/var/tmp
./address.test -test.v -test.run VLANAware | tee log
./layouts.test -test.v -test.run OnABond | tee -a log
[ "$(grep -c '^--- PASS' log)" = 2 ] # a skipped test counts as failed
