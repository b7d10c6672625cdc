// Knex: migrations forwards and backwards, its query builder, transactions, streams. Takes a DSN.
'use strict';
const assert = require('node:assert');
const knexOf = require('knex');

const parts = Object.fromEntries(process.argv[2].split(' ').map((part) => part.split('=')));
const connection = { host: parts.host, port: Number(parts.port), user: parts.user, database: parts.dbname };

const steps = {
  '1_tables': {
    async up(knex) {
      await knex.schema.createTable('knex_users', (t) => {
        t.increments('id');
        t.string('name', 50).notNullable().unique();
        t.enu('role', ['admin', 'user']).defaultTo('user');
        t.jsonb('data').defaultTo('{}');
        t.timestamps(true, true);
      });
      await knex.schema.createTable('knex_posts', (t) => {
        t.uuid('id').primary();
        t.integer('user_id').notNullable().index();
        t.text('body');
        t.decimal('score', 8, 2);
        t.unique(['user_id', 'body']);
      });
    },
    async down(knex) {
      await knex.schema.dropTable('knex_posts').dropTable('knex_users');
    },
  },
  '2_changes': {
    async up(knex) {
      await knex.schema.alterTable('knex_users', (t) => {
        t.boolean('active').defaultTo(true);
        t.renameColumn('data', 'details');
        t.string('name', 80).notNullable().alter();
        t.index(['role', 'active'], 'knex_users_by_role');
      });
    },
    async down(knex) {
      await knex.schema.alterTable('knex_users', (t) => {
        t.dropIndex([], 'knex_users_by_role');
        t.renameColumn('details', 'data');
        t.dropColumn('active');
      });
    },
  },
};
const migrationSource = {
  getMigrations: async () => Object.keys(steps),
  getMigrationName: (name) => name,
  getMigration: async (name) => steps[name],
};

async function queries(knex) {
  const users = await knex('knex_users').insert([{ name: 'ann', details: { a: [1] } }, { name: 'bob', role: 'admin' }]).returning(['id', 'name']);
  assert.deepStrictEqual(users, [{ id: 1, name: 'ann' }, { id: 2, name: 'bob' }]);
  const uuid = (n) => `00000000-0000-0000-0000-${String(n).padStart(12, '0')}`;
  await knex.batchInsert('knex_posts', Array.from({ length: 30 }, (_, n) => ({ id: uuid(n), user_id: (n % 2) + 1, body: `p${n}`, score: n / 4 })), 7);
  const found = await knex('knex_users as u').join('knex_posts as p', 'p.user_id', 'u.id').groupBy('u.name').orderBy('u.name')
    .select('u.name').count('p.id as n').sum('p.score as s');
  assert.deepStrictEqual(found, [{ name: 'ann', n: '15', s: '52.50' }, { name: 'bob', n: '15', s: '56.25' }]);
  await knex('knex_users').insert({ name: 'ann', active: false }).onConflict('name').merge(['active']);
  assert.deepStrictEqual(await knex('knex_users').where({ name: 'ann' }).first('active', 'details', 'role'), { active: false, details: { a: [1] }, role: 'user' });
  assert.strictEqual(await knex('knex_posts').where('score', '<', 1).update({ body: knex.raw("body || '!'") }), 4);
  assert.deepStrictEqual(await knex('knex_posts').whereIn('user_id', knex('knex_users').where('role', 'admin').select('id')).orderBy('score', 'desc').limit(2).pluck('body'), ['p29', 'p27']);
  const pages = await knex.with('w', knex('knex_posts').select('body', knex.raw('row_number() over (order by id) as r'))).from('w').whereBetween('r', [3, 4]).orderBy('r').select('body');
  assert.deepStrictEqual(pages.map((p) => p.body), ['p2!', 'p3!']);
  await assert.rejects(knex('knex_users').insert({ name: 'x', role: 'nobody' }), (e) => e.code === '23514' && e.constraint === 'knex_users_role_check');
  await assert.rejects(knex.transaction(async (trx) => {
    await trx('knex_posts').delete();
    await trx.transaction(async (inner) => { await inner('knex_users').insert({ name: 'bob' }); });
  }), (e) => e.code === '23505');
  assert.deepStrictEqual(await knex('knex_posts').count('* as n'), [{ n: '30' }]);
  let streamed = 0;
  for await (const row of knex('knex_posts').select('id').stream({ batchSize: 4 })) streamed += row.id ? 1 : 0;
  assert.strictEqual(streamed, 30);
}

async function main() {
  const knex = knexOf({ client: 'pg', connection, pool: { min: 0, max: 3 } });
  const [, applied] = await knex.migrate.latest({ migrationSource });
  assert.deepStrictEqual(applied, ['1_tables', '2_changes']);
  assert.ok(await knex.schema.hasTable('knex_users') && await knex.schema.hasColumn('knex_users', 'details'));
  const columns = await knex('knex_users').columnInfo();
  assert.strictEqual(columns.name.maxLength, 80);
  assert.strictEqual(columns.name.nullable, false);
  await queries(knex);
  await knex.migrate.rollback({ migrationSource }, true);
  assert.ok(!(await knex.schema.hasTable('knex_users')));
  await knex.schema.dropTable('knex_migrations').dropTable('knex_migrations_lock');
  await knex.destroy();
}

main().catch((error) => { console.error(error); process.exit(1); });
