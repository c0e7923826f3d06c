# Runs in the guest, whose disk is checked: the client of pstorage-hwflush-check.
ln -s "$PWD/pstorage" /usr/local/bin/pstorage-hwflush-check
install -D -m 600 code /var/lib/pstorage/hwflush-check.code
mkdir -p /mnt/test

# Prints the verdict on the last round, and returns when the next one is under way or the client has ended.
check() { # SERVER
    mount /dev/vdc /mnt/test || return
    { /usr/local/bin/pstorage-hwflush-check -s "$1" -d /mnt/test -t 10; echo "exit code $?"; } > said 2>&1 &
    until grep -qs -e '^writing' -e '^exit code' said; do sleep 0.2; done
    cat said
}

. ./shell.sh
