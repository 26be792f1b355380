"""Writes to SQLite in WAL mode and to a mapped file, or checks what a run has left.

    writer.py write RUN     until it is killed
    writer.py check RUN     prints JSON

Step N commits a row and a transfer, and fills one page of the mapped file with N. Then it appends the time to
`acknowledged-RUN`. Nothing flushes the mapped file, and a write to a dirty page changes no time stamp.
"""
import array, json, mmap, os, random, sqlite3, sys, time

PAGES, PAGE_BYTES, ACCOUNTS = 64, 4096, 20000
command, run = sys.argv[1], int(sys.argv[2])
os.chdir('/data')
database = sqlite3.connect('accounts.db', isolation_level=None)


def write():
    database.executescript(f"""
        PRAGMA journal_mode=WAL; PRAGMA wal_autocheckpoint=100; BEGIN;
        CREATE TABLE IF NOT EXISTS steps (run, step, PRIMARY KEY (run, step));
        CREATE TABLE IF NOT EXISTS accounts (id INTEGER PRIMARY KEY, balance, filler);
        CREATE INDEX IF NOT EXISTS balances ON accounts (balance);
        WITH ids(id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM ids WHERE id < {ACCOUNTS})
          INSERT OR IGNORE INTO accounts SELECT id, 0, randomblob(200) FROM ids;
        COMMIT""")
    with open(f'mapped-{run}', 'w+b') as file, open(f'acknowledged-{run}', 'w', 1) as acknowledged:
        file.truncate(PAGES * PAGE_BYTES)
        mapped = mmap.mmap(file.fileno(), 0)
        for step in range(1, sys.maxsize):
            database.execute('BEGIN')
            database.execute('INSERT INTO steps VALUES (?, ?)', (run, step))
            for amount in (step, -step):
                change = (amount, random.randint(1, ACCOUNTS))
                database.execute('UPDATE accounts SET balance = balance + ? WHERE id = ?', change)
            database.execute('COMMIT')
            at = step % PAGES * PAGE_BYTES
            mapped[at : at + PAGE_BYTES] = array.array('Q', [step] * (PAGE_BYTES // 8)).tobytes()
            print(time.time() * 1000, file=acknowledged)
            os.fsync(acknowledged)
            time.sleep(0.02)


def check():
    one = lambda sql, *values: database.execute(sql, values).fetchone()[0]
    with open(f'mapped-{run}', 'rb') as file:
        pages = [array.array('Q', file.read(PAGE_BYTES)) for _ in range(PAGES)]
    print(json.dumps({
        'integrity': one('PRAGMA integrity_check'),
        'balance': one('SELECT sum(balance) FROM accounts'),
        'gaps': one('SELECT count(*) FROM (SELECT 1 FROM steps GROUP BY run HAVING count(*) != max(step))'),
        'foreignWords': sum(word != 0 and word % PAGES != at for at, page in enumerate(pages) for word in page),
        'sqliteSteps': one('SELECT count(*) FROM steps WHERE run = ?', run),
        # The first step that a page lacks is the next one that it would have got.
        'mappedSteps': min(min(page) + PAGES if min(page) else at or PAGES for at, page in enumerate(pages)) - 1,
    }))


{'write': write, 'check': check}[command]()
