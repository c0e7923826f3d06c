# Each transaction adds a row to a ledger and increments the balance of an account.
FILESYSTEM=ext4
PROGRAMS=$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)

pg() { setpriv --reuid=nobody --regid=nogroup --clear-groups env -i PGHOST="$PWD" PGDATA="$MNT/pg" PGDATABASE=postgres "$PROGRAMS/$1" "${@:2}"; }
sql() { pg psql --no-psqlrc --quiet --tuples-only --no-align --set ON_ERROR_STOP=1; }

# A small buffer pool and frequent checkpoints make the server write its tables.
start() {
    rm -f "$MNT/pg/postmaster.pid" .s.PGSQL.*
    pg pg_ctl start --timeout=300 -o "-k $PWD -c listen_addresses= -c shared_buffers=1MB -c min_wal_size=4MB -c max_wal_size=16MB \
        -c checkpoint_timeout=30s -c dynamic_shared_memory_type=sysv -c recovery_init_sync_method=syncfs" >&2
}

create() {
    install -d -o nobody "$MNT/pg"
    pg initdb --data-checksums --wal-segsize=1 --no-sync
    start
    sql <<<"CREATE EXTENSION amcheck;
        CREATE TABLE ledger (id int PRIMARY KEY, payload text);
        CREATE TABLE accounts (id int PRIMARY KEY, balance int, filler char(200));
        INSERT INTO accounts SELECT n, 0, '' FROM generate_series(0, 19999) n;"
    pg pg_ctl stop
}

run() {
    start
    for ((n = $1; n < LAST; n++)); do
        echo "BEGIN; INSERT INTO ledger VALUES ($n, repeat(md5('$n'), 4));
            UPDATE accounts SET balance = balance + 1 WHERE id = $((n * 7919 % 20000)); COMMIT;
            SELECT $n; SELECT FROM pg_sleep(0.03) OFFSET 1;"
    done | sql
}

verify() {
    start
    sql <<<"SELECT CASE WHEN count(*) = max(id) AND count(*) = (SELECT sum(balance) FROM accounts)
        AND bool_and(payload = repeat(md5(id::text), 4)) THEN count(*)::text
        ELSE format('%s inconsistent', count(*)) END FROM ledger;"
    pg pg_amcheck --heapallindexed --parent-check >&2
    pg pg_ctl stop >&2
    pg pg_checksums --check >&2
}

