package PVE::Storage::Custom::PStorage::Stream;

# Exports and imports disks in the format raw+size: the size in bytes as a little-endian 64-bit
# number, followed by the contents.

use v5.36;

use Exporter qw(import);
use Fcntl qw(O_RDONLY O_WRONLY SEEK_SET);
use IO::Handle;
use List::Util qw(min);

use PVE::Storage::Custom::PStorage::Access qw(activate deactivate);
use PVE::Storage::Custom::PStorage::Device qw(device_path mapping);
use PVE::Storage::Custom::PStorage::Disks qw(create_disk delete_disk move_volume);
use PVE::Storage::Custom::PStorage::Names;
use PVE::Storage::Custom::PStorage::Process qw(undo_on_error);
use PVE::Storage::Custom::PStorage::Snapshots qw(create_snapshot);

our @EXPORT = qw(export_disk import_disk);

use constant {
    HEADER_FORMAT => 'Q<',
    HEADER_SIZE => 8,
    SECTOR_SIZE => 512,
    # An import skips blocks of this size that contain only zeros.
    BLOCK_SIZE => 64 * 1024,
};

# Returns fewer bytes than requested only at the end of the input.
my sub read_fully ($handle, $length, $what) {
    my $data = '';
    while (length($data) < $length) {
        my $count = sysread($handle, $data, $length - length($data), length($data));
        next if !defined($count) && $!{EINTR};
        die "cannot read $what: $!\n" if !defined($count);
        last if $count == 0;
    }
    return $data;
}

my sub write_fully ($handle, $data, $what) {
    for (my $done = 0; $done < length($data);) {
        my $count = syswrite($handle, $data, length($data) - $done, $done);
        die "cannot write to $what: $!\n" if !defined($count) && !$!{EINTR};
        $done += $count // 0;
    }
}

my sub send_device ($path, $size, $stream) {
    sysopen(my $device, $path, O_RDONLY) or die "cannot open $path: $!\n";
    local $SIG{PIPE} = 'IGNORE';    # so that the disk is deactivated if the receiver fails
    write_fully($stream, pack(HEADER_FORMAT, $size), 'the stream');
    for (my $left = $size; $left > 0;) {
        my $block = read_fully($device, min($left, BLOCK_SIZE), $path);
        die "$path ends $left bytes early\n" if !length($block);
        write_fully($stream, $block, 'the stream');
        $left -= length($block);
    }
}

my sub receive_device ($path, $size, $stream) {
    sysopen(my $device, $path, O_WRONLY) or die "cannot open $path: $!\n";
    my ($offset, $zeros) = (0, "\0" x BLOCK_SIZE);
    while (length(my $block = read_fully($stream, BLOCK_SIZE, 'the stream'))) {
        die "the stream is longer than the $size bytes that its header announces\n"
            if $offset + length($block) > $size;
        if ($block ne $zeros) {
            sysseek($device, $offset, SEEK_SET) or die "cannot seek in $path: $!\n";
            write_fully($device, $block . "\0" x (-length($block) % SECTOR_SIZE), $path);
        }
        $offset += length($block);
    }
    # The header of a file's stream has its size rounded up to whole sectors.
    die "the stream ends after $offset of $size bytes\n" if $offset + SECTOR_SIZE <= $size;
    $device->sync or die "cannot flush $path: $!\n";
}

sub export_disk ($cluster, $disk, $stream) {
    my $export = $cluster->export($disk);
    my $source = $disk->{snapshot}
        ? $cluster->existing_snapshot($disk)
        : $cluster->existing_volume($disk->{name});
    my $was_active = mapping($export);
    my $restore = sub { deactivate($cluster, $disk) if !$was_active };
    activate($cluster, $disk);
    undo_on_error(sub { send_device(device_path($export), $source->{size}, $stream) }, $restore);
    $restore->();
}

# Returns the name for an imported disk, which is always a full copy and never a linked clone.
my sub final_name ($cluster, $disk, $may_rename) {
    return $disk->{name} if !$cluster->volume($disk->{name});
    die "volume '$disk->{name}' already exists\n" if !$may_rename;
    my $name = free_name($disk->{vmid}, $cluster->volumes);
    return $disk->{is_base} ? $name =~ s/\Avm-/base-/r : $name;
}

# The disk gets its name only when it is complete. Until then it is a disk of the same guest, so
# that Proxmox VE lists what an import has left when its node failed.
sub import_disk ($cluster, $disk, $stream, $may_rename) {
    final_name($cluster, $disk, $may_rename);    # fails before any data is copied
    my $header = read_fully($stream, HEADER_SIZE, 'the stream');
    die "the stream has no header\n" if length($header) < HEADER_SIZE;
    my $size = unpack(HEADER_FORMAT, $header);

    my $partial = parse_disk(partial_name($disk->{name}));
    delete_disk($cluster, parse_disk($_->{name}))
        for grep { is_same_import($_->{name}, $partial->{name}) } $cluster->volumes;
    my $fill_and_rename = sub {
        activate($cluster, $partial);
        receive_device(device_path($cluster->export($partial)), $size, $stream);
        deactivate($cluster, $partial);
        create_snapshot($cluster, { %$partial, snapshot => BASE_SNAPSHOT }) if $disk->{is_base};
        my $name = final_name($cluster, $disk, $may_rename);
        move_volume($cluster, $partial->{name}, $name);
        return $name;
    };
    return create_disk($cluster, $partial->{vmid}, $partial->{name}, $size, $fill_and_rename);
}

1;
