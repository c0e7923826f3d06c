package PVE::Storage::Custom::PStorage::Names;

# Parses and chooses the names of disks. Every name that this module returns is untainted, and is
# safe in a command line, a path and a QEMU option.

use v5.36;

use Exporter qw(import);

our @EXPORT = qw(
    BASE_LABEL BASE_SNAPSHOT
    checked free_name is_disk_name is_partial is_same_import own_name parse_disk parse_snapshot
    partial_name random_id volname_of
);

use constant {
    # The snapshot of a template from which linked clones are created.
    BASE_SNAPSHOT => '__base__',
    # The label that names the template of a linked clone. The volume ID in the guest's
    # configuration includes that name, so it must outlast rollbacks and flattening.
    BASE_LABEL => 'proxmox-base',
};

my $SUFFIX = qr/[\w.+=-]+/a;
my $DISK = qr/(?:vm|base)-[0-9]+-$SUFFIX/;
my $PARTIAL = qr/-[0-9a-f]{8}-partial\z/;

# Returns an untainted copy of a value that must match a pattern.
sub checked ($what, $value, $pattern) {
    return $1 if ($value // '') =~ /\A($pattern)\z/;
    die "invalid $what '" . (($value // '') =~ s/[^ -~]/?/gr) . "'\n";
}

sub is_disk_name ($name) { return $name =~ /\A$DISK\z/ }

# Returns a random string of hexadecimal digits.
sub random_id ($digits) {
    my $bytes;
    open(my $source, '<:raw', '/dev/urandom') or die "cannot open /dev/urandom: $!\n";
    sysread($source, $bytes, $digits) == $digits or die "cannot read /dev/urandom: $!\n";
    return (unpack("H$digits", $bytes) =~ /(.+)/)[0];
}

# Returns a name for a disk while it is being imported. The random part keeps an import from
# mistaking another import's volume, or a disk that a user has named, for its own.
sub partial_name ($name) { return $name =~ s/\Abase-/vm-/r . '-' . random_id(8) . '-partial' }

sub is_partial ($name) { return scalar($name =~ $PARTIAL) }

# Returns whether two names are those of imports of the same disk.
sub is_same_import ($name, $other) {
    return is_partial($name) && $name =~ s/$PARTIAL//r eq $other =~ s/$PARTIAL//r;
}

# Returns a disk: a hash with name, vmid and is_base. A linked clone also has base and base_vmid.
# If a snapshot is given, the disk stands for that snapshot.
sub parse_disk ($volname, $snapshot = undef) {
    my @names = split('/', checked('disk name', $volname, qr{(?:(?=base-)$DISK/)?$DISK}));
    my %disk = (name => pop(@names), base => pop(@names));
    ($disk{vmid}, $disk{base_vmid}) = map { ($_ // '') =~ /-([0-9]+)-/ } @disk{qw(name base)};
    $disk{is_base} = 1 if $disk{name} =~ /\Abase-/;
    $disk{snapshot} = checked('snapshot name', $snapshot, $SUFFIX) if length($snapshot);
    return \%disk;
}

# Like parse_disk, but requires the snapshot.
sub parse_snapshot ($volname, $snapshot) {
    return parse_disk($volname, checked('snapshot name', $snapshot, $SUFFIX));
}

# Returns a name that a caller chose for a new disk of a guest.
sub own_name ($name, $vmid) {
    $vmid = checked('guest ID', $vmid, qr/[0-9]+/);
    return checked("name for a disk of guest $vmid (vm-$vmid-*)", $name, qr/vm-$vmid-$SUFFIX/);
}

# Returns the first unused disk name of a guest. The names of templates count as used, so that the
# new disk can become a template too.
sub free_name ($vmid, @volumes) {
    my %used = map { $_->{name} =~ s/\Abase-/vm-/r => 1 } @volumes;
    my $number = 0;
    $number++ while $used{"vm-$vmid-disk-$number"};
    return own_name("vm-$vmid-disk-$number", $vmid);
}

# Returns the name by which Proxmox VE knows a volume.
sub volname_of ($volume) {
    my $base = $volume->{labels}{ +BASE_LABEL } // '';
    return $base =~ /\A(?=base-)$DISK\z/ ? "$base/$volume->{name}" : $volume->{name};
}

1;
