package PVE::Storage::Custom::PStorage::Cluster;

# A pstorage cluster and the directory of one Proxmox VE storage in it. The names of the volumes
# that this class returns are relative to that directory.

use v5.36;

use List::Util qw(first max);

use PVE::Storage::Custom::PStorage::Names qw(checked);
use PVE::Storage::Custom::PStorage::Process qw(now pstorage);

use constant {
    # Seconds to wait for the metadata servers. An operation and its cleanup must fit into the 60 s
    # for which Proxmox VE holds a storage lock.
    METADATA_TIMEOUT => 15,
    # Seconds after which a command is killed. A snapshot can wait a minute for stable storage.
    COMMAND_TIMEOUT => 90,
};

my $COMPONENT = qr/\w[\w.-]*/a;

sub new ($class, $storeid, $scfg) {
    my $directory = $scfg->{'pstorage-directory'} // $storeid;
    return bless {
        storeid => $storeid,
        name => checked('pstorage-cluster', $scfg->{'pstorage-cluster'}, qr/[\w-]+/a),
        directory => checked('pstorage-directory', $directory, qr{$COMPONENT(?:/$COMPONENT)*}),
    }, $class;
}

sub name ($self) { return $self->{name} }

sub directory ($self) { return $self->{directory} }

# Returns a copy whose commands must all finish within a number of seconds from now.
sub within ($self, $seconds) {
    $seconds = checked('timeout', $seconds, qr/[0-9.]+/);
    return bless { %$self, deadline => now() + $seconds }, ref($self);
}

sub is_past_deadline ($self) { return $self->{deadline} && now() >= $self->{deadline} }

# Runs a command on the cluster. The options are those of Process::pstorage.
sub run ($self, $arguments, %options) {
    my ($wait, $limit) = (METADATA_TIMEOUT, COMMAND_TIMEOUT);
    if ($self->{deadline}) {
        $limit = max(0.1, $self->{deadline} - now());
        $wait = 0.8 * $limit;    # The command's own error is more helpful than a bare timeout.
    }
    my @common = ("--cluster=$self->{name}", sprintf('--timeout=%dms', 1000 * $wait));
    my $context = "storage '$self->{storeid}': ";
    return pstorage($limit, [@common, @$arguments], context => $context, %options);
}

# Returns the full name of a volume.
sub path ($self, $name) { return "$self->{directory}/$name" }

# Returns the full name of a disk's volume, or of its snapshot if it stands for one.
sub export ($self, $disk) {
    return join('@', $self->path($disk->{name}), $disk->{snapshot} // ());
}

sub create_directory ($self) {
    my @components = split('/', $self->{directory});
    $self->run(['mkdir', join('/', @components[0 .. $_])], unless => ['exists'])
        for 0 .. $#components;
    die "$self->{directory} is a volume, not a directory\n"
        if !$self->run(['get-attr', $self->{directory}])->{directory};
}

sub quotas ($self) {
    my $directory = $self->run(['get-attr', $self->{directory}], unless => ['not_found']) // {};
    return @{ $directory->{quotas} // [] };
}

my sub relative ($volume) { return { %$volume, name => $volume->{name} =~ s{.*/}{}sr } }

sub volumes ($self) {
    my $entries = $self->run(['ls', $self->{directory}], unless => ['not_found']) // [];
    return map { relative($_) } grep { !$_->{directory} && !$_->{link} } @$entries;
}

# Returns a volume, or undef if it does not exist.
sub volume ($self, $name) {
    my $volume = $self->run(['get-attr', $self->path($name)], unless => ['not_found']);
    return $volume && !$volume->{directory} ? relative($volume) : undef;
}

sub missing ($self, $name) { die "volume '$self->{storeid}:$name' does not exist\n" }

sub existing_volume ($self, $name) { return $self->volume($name) // $self->missing($name) }

# Returns the named snapshots of a disk. A disk that does not exist has none.
sub snapshots ($self, $disk) {
    my $all = $self->run(['snapshot', 'list', $self->path($disk->{name})], unless => ['not_found']);
    return grep { length($_->{name}) } @{ $all // [] };
}

# Returns the snapshot that a disk stands for, or undef if it does not exist.
sub snapshot ($self, $disk) {
    return scalar first { $_->{name} eq $disk->{snapshot} } $self->snapshots($disk);
}

sub existing_snapshot ($self, $disk) {
    return $self->snapshot($disk)
        // die "volume '$self->{storeid}:$disk->{name}' has no snapshot '$disk->{snapshot}'\n";
}

# Returns the attachments of a disk, including those of detached hosts. Returns undef if the disk
# does not exist.
sub attachments ($self, $disk) {
    return $self->run(['attachments', $self->path($disk->{name})], unless => ['not_found']);
}

1;
