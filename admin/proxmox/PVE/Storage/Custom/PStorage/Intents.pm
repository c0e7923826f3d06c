package PVE::Storage::Custom::PStorage::Intents;

# Records the disks that this node is creating, so that a later call can delete the disk of a call
# that was killed before it returned the disk's name.
#
# An intent is a file that contains that name. Its process holds a lock on it, and the volume has
# the file's name as a label. The files are in /run, because a finished intent that reappeared after
# a power failure would delete a disk that a guest refers to.

use v5.36;

use Exporter qw(import);
use Fcntl qw(LOCK_EX LOCK_NB);
use File::Path qw(make_path);

use PVE::Storage::Custom::PStorage::Names qw(random_id);

our @EXPORT = qw(INTENT_LABEL abandoned_intents begin_intent end_intent);

use constant {
    INTENT_LABEL => 'proxmox-intent',
    INTENT_DIRECTORY => '/run/pstorage/proxmox/intents',
};

my sub directory ($cluster) { return INTENT_DIRECTORY . '/' . $cluster->path('') =~ s{/}{%}gr }

# Returns a new intent. It is abandoned if it goes out of scope before end_intent.
sub begin_intent ($cluster, $name) {
    my $id = random_id(32);
    my $path = directory($cluster) . "/$id";
    make_path(directory($cluster), { mode => 0755, error => \my $ignored });
    # The file gets its name only when it is locked and complete.
    my $lock;
    open($lock, '>', "$path.new")
        && flock($lock, LOCK_EX)
        && syswrite($lock, $name)
        && rename("$path.new", $path)
        or die "cannot write $path: $!\n";
    return { id => $id, name => $name, path => $path, lock => $lock };
}

sub end_intent ($intent) {
    unlink($intent->{path}) or die "cannot delete $intent->{path}: $!\n";
}

my sub take_over ($path, $id) {
    open(my $lock, '<', $path) or return;
    # The owner may have ended the intent since the file was opened.
    return if !flock($lock, LOCK_EX | LOCK_NB) || !-e $path;
    my ($name) = (<$lock> // '') =~ /\A(.+)\z/ or return;
    return { id => $id, name => $name, path => $path, lock => $lock, age => time - (stat $lock)[9] };
}

# Locks and returns the intents that no process holds.
sub abandoned_intents ($cluster) {
    my $directory = directory($cluster);
    opendir(my $entries, $directory) or return;
    return map { /\A([0-9a-f]+)\z/ ? take_over("$directory/$1", "$1") : () } readdir($entries);
}

1;
