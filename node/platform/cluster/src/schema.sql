-- The tables of one site. READ COMMITTED is enough: the one row of portolan_site is the lock.

create table portolan_site (
    one              bool primary key default true check (one),
    -- The lease. Its holder is the random id of a process.
    term             bigint      not null default 0,
    holder           bytea,
    leader           text,
    address          text,
    until            timestamptz not null default '-infinity',
    -- The log's id, the site's public key and the format of the rows. Null until the first checkpoint.
    log              bytea,
    site_key         text,
    format           bigint,
    -- Set for good by a node that goes on alone.
    closed           bool        not null default false,
    -- The last entry.
    seq              bigint      not null default 0,
    entry            bytea,
    -- The partitions that take new entries, and that hold the checkpoint.
    turn             int         not null default 0,
    -- The last entry in the checkpoint, its size, and the bytes appended since.
    checkpoint       bytea,
    checkpoint_seq   bigint      not null default 0,
    checkpoint_bytes bigint      not null default 0,
    log_bytes        bigint      not null default 0
) with (fillfactor = 10);
insert into portolan_site default values;

-- Two partitions take turns, so that old entries go by TRUNCATE and leave nothing to vacuum.
create table portolan_log (
    seq    bigint,
    turn   int,
    parent bytea not null,
    entry  bytea not null,
    body   bytea not null,
    primary key (seq, turn)
) partition by list (turn);
alter table portolan_log alter body set storage external;
create table portolan_log_0 partition of portolan_log for values in (0);
create table portolan_log_1 partition of portolan_log for values in (1);

create table portolan_checkpoint (
    entry bytea,
    chunk bigint,
    turn  int,
    body  bytea not null,
    primary key (entry, chunk, turn)
) partition by list (turn);
alter table portolan_checkpoint alter body set storage external;
create table portolan_checkpoint_0 partition of portolan_checkpoint for values in (0);
create table portolan_checkpoint_1 partition of portolan_checkpoint for values in (1);

create table portolan_nodes (
    address text primary key,
    name    text        not null,
    version text        not null,
    applied bigint      not null,
    lag     bigint      not null,
    fault   text,
    joined  timestamptz not null default now(),
    seen    timestamptz not null default now()
) with (fillfactor = 10);

-- A session that waits for a lock outlives its client. While a commit waits for a standby, the nodes' retries would use
-- up the server's connections.
create function portolan_limit_wait() returns trigger language plpgsql as $$
begin
    set local lock_timeout = '2s';
    return null;
end $$;
create trigger limit_wait before update on portolan_site execute function portolan_limit_wait();
create trigger limit_wait before insert or delete on portolan_nodes execute function portolan_limit_wait();

-- Extends the lease. False: the term is over.
create function portolan_renew(my_id bytea, my_term bigint, seconds float8) returns bool language plpgsql as $$
begin
    update portolan_site set until = clock_timestamp() + make_interval(secs => seconds)
    where holder = my_id and term = my_term;
    return found;
end $$;

-- Appends an entry. True: it is in the log, perhaps from an earlier try. False: it was refused.
create function portolan_append(my_id bytea, my_term bigint, new_seq bigint, new_parent bytea, new_entry bytea, new_body bytea)
returns bool language plpgsql as $$
declare
    this_turn int;
begin
    if current_setting('synchronous_commit') not in ('on', 'remote_apply') then
        perform set_config('synchronous_commit', 'on', true);
    end if;
    update portolan_site set seq = new_seq, entry = new_entry, log_bytes = log_bytes + length(new_body)
    where holder = my_id and term = my_term and entry = new_parent
    returning turn into this_turn;
    if found then
        insert into portolan_log values (new_seq, this_turn, new_parent, new_entry, new_body);
    else
        -- A write, so that this answer too waits for the synchronous standbys.
        update portolan_site set one = true
        where exists (select from portolan_log l where l.seq = new_seq and l.entry = new_entry);
    end if;
    return found;
end $$;

-- Empties the partition for the next checkpoint, and returns its number. The timeout keeps appends from queueing behind
-- a pg_dump.
create function portolan_begin_checkpoint(my_id bytea, my_term bigint) returns int
language plpgsql as $$
declare
    next_turn int;
begin
    update portolan_site set one = true where holder = my_id and term = my_term returning 1 - turn into next_turn;
    if not found then
        raise 'another node leads';
    end if;
    set local lock_timeout = '200ms';
    execute format('truncate portolan_checkpoint_%s', next_turn);
    return next_turn;
end $$;

-- Puts a complete checkpoint in force. Drops the previous one, and the entries from before that. False: a reader
-- holds those tables, and nothing has changed.
create function portolan_end_checkpoint(
    my_id bytea, my_term bigint, next_turn int, chunks bigint,
    my_log bytea, my_key text, my_format bigint, at_seq bigint, at_entry bytea
) returns bool language plpgsql as $$
begin
    update portolan_site set
        log = my_log, site_key = my_key, format = my_format, entry = coalesce(entry, at_entry),
        turn = next_turn, checkpoint = at_entry, checkpoint_seq = at_seq, log_bytes = 0,
        checkpoint_bytes = (select sum(length(body)) from portolan_checkpoint c where c.turn = next_turn)
    where holder = my_id and term = my_term and turn <> next_turn
        and chunks = (select count(*) from portolan_checkpoint c where c.turn = next_turn and c.entry = at_entry)
        and (log is null or exists (select from portolan_log l where l.seq = at_seq and l.entry = at_entry))
        and not exists (select from portolan_log l where l.turn = next_turn and l.seq > at_seq);
    if not found then
        raise 'the checkpoint does not fit the log any more';
    end if;
    set local lock_timeout = '200ms';
    execute format('truncate portolan_log_%s, portolan_checkpoint_%s', next_turn, 1 - next_turn);
    return true;
exception when lock_not_available then
    return false;
end $$;
