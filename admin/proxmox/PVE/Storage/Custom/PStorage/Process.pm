package PVE::Storage::Custom::PStorage::Process;

# Runs commands under taint mode and with a timeout. It does not use alarm, because Proxmox VE
# enforces the timeouts of its locks with that.

use v5.36;

use Exporter qw(import);
use Fcntl qw(LOCK_EX LOCK_NB);
use IO::Select;
use IPC::Open3 qw(open3);
use JSON ();
use POSIX qw(WNOHANG);
use Symbol qw(gensym);
use Time::HiRes qw(CLOCK_MONOTONIC clock_gettime sleep);

our @EXPORT = qw(
    in_background last_error now one_line pstorage run_program undo_on_error wait_until
);

use constant {
    SEARCH_PATH => '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin',
    POLL_INTERVAL => 0.1,
    EXIT_POLL_INTERVAL => 0.002,
    # A killed process cannot exit while it waits for a device that does not answer.
    KILL_TIMEOUT => 5,
};

sub now () { return clock_gettime(CLOCK_MONOTONIC) }

sub one_line ($text) { return join(' ', split(' ', $text)) }

# Polls a condition for a number of seconds, and returns whether it became true.
sub wait_until ($timeout, $condition, $interval = POLL_INTERVAL) {
    my $deadline = now() + $timeout;
    until ($condition->()) {
        return 0 if now() >= $deadline;
        sleep($interval);
    }
    return 1;
}

# Runs $action and returns its result. If it dies, runs $undo and dies with the first error, which
# is the one that belongs in the task log.
sub undo_on_error ($action, $undo) {
    my $result;
    return $result if eval { $result = $action->(); 1 };
    my $error = $@;
    eval { $undo->() };
    die $error;
}

# The caller's pipes and locks must not stay open. Closing them would leave Perl's handles with
# descriptor numbers that get reused.
my sub leave_caller () {
    POSIX::setsid();
    $SIG{$_} = 'DEFAULT' for qw(ALRM CHLD HUP INT QUIT TERM);
    opendir(my $entries, '/proc/self/fd') or die "cannot list descriptors: $!\n";
    my @descriptors = map { /\A([0-9]+)\z/ } readdir($entries);
    closedir($entries);
    my $null = POSIX::open('/dev/null', POSIX::O_RDWR) // die "cannot open /dev/null: $!\n";
    POSIX::dup2($null, $_) for @descriptors;
}

# Runs an action in a detached process, unless an earlier one still holds the lock file.
sub in_background ($lock_path, $action) {
    my $child = fork() // return;
    return waitpid($child, 0) if $child;
    eval {
        return if fork() // 1;
        leave_caller();
        open(my $lock, '>>', $lock_path) or return;
        $action->() if flock($lock, LOCK_EX | LOCK_NB);
    };
    POSIX::_exit(0);
}

# Reads each pipe to its end, and returns the texts. Returns nothing after the deadline.
my sub read_all ($deadline, @pipes) {
    my %text = map { $_ => '' } @pipes;
    my $select = IO::Select->new(@pipes);
    while ($select->count) {
        my $left = $deadline - now();
        return if $left <= 0;
        for my $pipe ($select->can_read($left)) {
            my $count = sysread($pipe, $text{$pipe}, 1 << 16, length($text{$pipe}));
            $select->remove($pipe) if !$count && (defined($count) || !$!{EINTR});
        }
    }
    return map { /\A(.*)\z/s } @text{@pipes};
}

# Returns whether a process has exited in time. Its status is then in $?.
my sub reap ($pid, $timeout) {
    return wait_until($timeout, sub { waitpid($pid, WNOHANG) }, EXIT_POLL_INTERVAL);
}

# Returns whether the program succeeded, and its untainted output and diagnostics.
sub run_program ($timeout, @command) {
    local $ENV{PATH} = SEARCH_PATH;
    delete local @ENV{qw(BASH_ENV CDPATH ENV IFS NOTIFY_SOCKET TERM)};
    my ($input, $output, $errors) = (gensym, gensym, gensym);
    my $pid = eval { open3($input, $output, $errors, @command) }
        or die "cannot run $command[0]: " . one_line($@ =~ s/.*failed: | at \S+ line .*//gr) . "\n";
    close($input);
    my $deadline = now() + $timeout;
    my $stop = sub { kill('KILL', $pid); reap($pid, KILL_TIMEOUT) };
    my $texts = undo_on_error(sub { [read_all($deadline, $output, $errors)] }, $stop);
    if (!@$texts || !reap($pid, $deadline - now())) {
        $stop->();
        return (0, '', sprintf('%s did not answer within %.1f s', $command[0], $timeout));
    }
    return ($? == 0, @$texts);
}

# Returns the error with which the diagnostics of "pstorage --json" end, as a code and a message.
sub last_error ($diagnostics) {
    my $line = (split("\n", $diagnostics))[-1] // 'the process was killed';
    my $error = eval { JSON->new->decode($line) };
    return ('failed', one_line($line)) if ref($error) ne 'HASH' || !$error->{code};
    return ($error->{code}, one_line($error->{message}));
}

# Runs "pstorage --json" and returns its result. Returns undef if the command fails with one of the
# error codes in $options{unless}.
sub pstorage ($timeout, $arguments, %options) {
    my ($ok, $output, $diagnostics) = run_program($timeout, 'pstorage', '--json', @$arguments);
    if (!$ok) {
        my ($code, $message) = last_error($diagnostics);
        return undef if grep { $_ eq $code } @{ $options{unless} // [] };
        die(($options{context} // '') . "$message\n");
    }
    return [] if $output !~ /\S/;
    my $result;
    eval { $result = JSON->new->allow_nonref->decode($output); 1 }
        or die "pstorage printed invalid JSON for: @$arguments\n";
    return $result // [];
}

1;
