# perl -T call.pl FUNCTION ARGUMENTS - calls a function of PVE::Storage with the storage
# configuration and a JSON array of arguments, and prints its results as a JSON array.
#
# An argument such as {"file": PATH, "mode": "<"} stands for an open file.
#
# Without arguments, the script serves one call for each line of its input. Like pvedaemon, it loads
# the modules once and forks a worker for each call. See host.try for the format.

use v5.36;

use JSON;

use PVE::Cluster;
use PVE::Storage;

$SIG{__WARN__} = sub ($warning) { print STDERR "warning: $warning" };
$ENV{PATH} = '/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin';

sub argument ($value) {
    return $value if ref($value) ne 'HASH' || !$value->{file};
    my ($mode, $path) = map { /(.*)/ } $value->@{qw(mode file)};
    open(my $file, $mode, $path) or die "cannot open $path: $!\n";
    return $file;
}

# The API server of Proxmox VE untaints the parameters that it has validated. The stand-ins leave
# the strings tainted, which is the harder case for the plugin.
sub call ($function, $values) {
    my @arguments = map { argument($_) } @$values;
    my $taint = $ENV{PVE_SOURCE} ? undef : substr($0, 0, 0);
    @arguments = map { !defined($_) || ref($_) ? $_ : $_ . $taint } @arguments if defined($taint);

    PVE::Cluster::cfs_update();
    my $code = PVE::Storage->can($function) or die "PVE::Storage has no function $function\n";
    print encode_json([$code->(PVE::Storage::config(), @arguments)]);
}

# A loaded machine can miss the short deadline of status, so that applies only with the fault
# "deadline", and in the trial with the real modules.
sub lift_deadline ($request) {
    return if $request->{function} ne 'storage_info' || $request->{fault} eq 'deadline' || $ENV{PVE_SOURCE};
    no warnings qw(once redefine);
    *PVE::Storage::Custom::PStorage::Cluster::within = sub ($cluster, $) { return $cluster };
}

sub serve ($request) {
    my %file = map { open(my $file, '+>', undef) or die "$!\n"; $_ => $file } qw(output diagnostics);
    my $worker = fork() // die "cannot fork: $!\n";
    if (!$worker) {
        open(STDOUT, '>&', $file{output}) && open(STDERR, '>&', $file{diagnostics}) or die "$!\n";
        local @ENV{qw(FAULT STEPS)} = $request->@{qw(fault steps)};
        lift_deadline($request);
        call($request->@{qw(function arguments)});
        exit;
    }
    waitpid($worker, 0);
    my %reply = (status => $?);
    $reply{$_} = seek($file{$_}, 0, 0) && join('', readline($file{$_})) for keys %file;
    say encode_json(\%reply);
}

if (@ARGV) {
    my ($function, $text) = map { /(.*)/s } @ARGV;
    call($function, decode_json($text));
} else {
    $| = 1;
    while (defined(my $line = <STDIN>)) {
        serve(decode_json(($line =~ /(.*)/)[0]));
    }
}
