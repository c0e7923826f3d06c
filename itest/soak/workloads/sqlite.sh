# Each transaction adds a row to a ledger and increments the balance of an account. The rollback
# journal is created and deleted each time, which exercises the file system's metadata.
FILESYSTEM=xfs

sql() { stdbuf -oL sqlite3 -bail -cmd 'PRAGMA synchronous = EXTRA' "$MNT/db"; }

create() {
    sql <<<"CREATE TABLE ledger (id INTEGER PRIMARY KEY, payload BLOB UNIQUE);
        CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance INTEGER, filler BLOB);
        INSERT INTO accounts SELECT value, 0, zeroblob(200) FROM generate_series(0, 19999);"
}

run() {
    for ((n = $1; n < LAST; n++)); do
        echo "BEGIN; INSERT INTO ledger VALUES ($n, sha3($n));
            UPDATE accounts SET balance = balance + 1 WHERE id = $((n * 7919 % 20000)); COMMIT; SELECT $n;"
        sleep 0.1
    done | sql
}

verify() {
    sql <<<"SELECT * FROM pragma_integrity_check WHERE integrity_check != 'ok';
        SELECT iif(count(*) = max(id) AND count(*) = (SELECT sum(balance) FROM accounts) AND min(payload = sha3(id)),
        count(*), count(*) || ' inconsistent') FROM ledger;"
}

