# Runs in a guest that is migrated or fenced. Round n writes a block that is filled with n to the disk, behind the root file system, and reads back the
# previous block and the one that it replaces. It stops when the host sends a line to the third serial port. migration_guest.go has the same layout.
cat /usr/bin/perl $(ldd /usr/bin/perl | grep -o '/[^ ]*') > /dev/null # the script must keep running when its disk fails
exec perl - <<'PERL'
use strict;
use Fcntl qw(O_RDWR O_DIRECT O_DSYNC SEEK_SET);
my ($start, $size, $slots) = (4 << 30, 16 << 10, 1024);
$| = 1;
sysopen(my $plain, '/dev/vda', O_RDWR | O_DIRECT) or die $!;
sysopen(my $synced, '/dev/vda', O_RDWR | O_DIRECT | O_DSYNC) or die $!;
open(my $input, '<', '/dev/ttyS2') or die $!;

# O_DIRECT needs an aligned address.
my $buffer = '';
vec($buffer, 2 * $size, 8) = 0;
my $aligned = -unpack('Q', pack('p', $buffer)) % 4096;

sub block { sprintf("%015d\n", $_[0]) x ($size / 16) }
sub seek_to { sysseek($_[0], $start + $_[1] % $slots * $size, SEEK_SET) }

sub put {
    my ($n) = @_;
    my $disk = $n % 16 ? $plain : $synced;
    substr($buffer, $aligned, $size) = block($n);
    seek_to($disk, $n) && syswrite($disk, $buffer, $size, $aligned) == $size or print "failed to write block $n: $!\n" and return 0;
    return 1;
}

sub verify {
    my ($n) = @_;
    return if $n < 0;
    if (!seek_to($plain, $n) || sysread($plain, $buffer, $size, $aligned) != $size) {
        print "failed to read block $n: $!\n";
    } elsif (substr($buffer, $aligned, $size) ne block($n)) {
        print "failed to verify block $n\n";
    }
}

sub stopped {
    my $ready = "";
    vec($ready, fileno($input), 1) = 1;
    return select($ready, undef, undef, 0) > 0;
}

my $n = 0;
until (stopped()) {
    verify($n - $slots);
    select(undef, undef, undef, 0.2) until put($n);
    verify($n - 1);
    print "wrote $n\n" if ++$n % 8 == 0;
}
verify($_) for $n - $slots .. $n - 1;
print "finished $n\n";
PERL
