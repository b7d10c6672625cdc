// TypeORM: a schema that it keeps in step with its entities, repositories, its query builder, migrations. Takes a DSN.
'use strict';
require('reflect-metadata');
const assert = require('node:assert');
const { DataSource, EntitySchema, In, MoreThan, Table, TableColumn, TableIndex } = require('typeorm');

const parts = Object.fromEntries(process.argv[2].split(' ').map((part) => part.split('=')));

const columns = {
  id: { type: 'int', primary: true, generated: 'increment' },
  name: { type: 'varchar', length: 40, unique: true },
  kind: { type: 'enum', enum: ['a', 'b'], default: 'a' },
  price: { type: 'numeric', precision: 8, scale: 2, default: 0 },
  data: { type: 'jsonb', nullable: true },
  tags: { type: 'text', array: true, default: '{}' },
  made: { type: 'timestamptz', createDate: true },
};
const item = (more) => new EntitySchema({ name: 'Item', tableName: 'orm_items', columns: { ...columns, ...more }, indices: [{ name: 'orm_by_price', columns: ['price', 'kind'] }] });

class Notes1700000000000 {
  async up(runner) {
    await runner.createTable(new Table({
      name: 'orm_notes',
      columns: [{ name: 'id', type: 'uuid', isPrimary: true }, { name: 'body', type: 'text', isNullable: true }],
    }));
    await runner.addColumn('orm_notes', new TableColumn({ name: 'n', type: 'int', default: 3 }));
    await runner.createIndex('orm_notes', new TableIndex({ name: 'orm_notes_n', columnNames: ['n'] }));
    await runner.renameColumn('orm_notes', 'n', 'm');
  }
  async down(runner) {
    await runner.dropTable('orm_notes');
  }
}

function source(entity) {
  return new DataSource({
    type: 'postgres', host: parts.host, port: Number(parts.port), username: parts.user, database: parts.dbname, synchronize: true,
    entities: [entity], migrations: [Notes1700000000000], installExtensions: false, uuidExtension: 'pgcrypto',
  });
}

async function main() {
  let db = await source(item({})).initialize();
  const items = db.getRepository('Item');
  await items.save(Array.from({ length: 12 }, (_, n) => ({ name: `i${n}`, kind: n % 2 ? 'a' : 'b', price: n / 4, data: { n }, tags: [`t${n}`] })));
  assert.strictEqual(await items.countBy({ price: MoreThan(1) }), 7);
  assert.deepStrictEqual((await items.find({ where: { name: In(['i1', 'i3']) }, order: { id: 'ASC' } })).map((i) => [i.name, i.price, i.tags]), [['i1', '0.25', ['t1']], ['i3', '0.75', ['t3']]]);
  const [page, count] = await items.findAndCount({ skip: 4, take: 2, order: { id: 'DESC' } });
  assert.deepStrictEqual([page.map((i) => i.name), count], [['i7', 'i6'], 12]);
  const sums = await items.createQueryBuilder('i').select('i.kind', 'kind').addSelect('SUM(i.price)', 's').groupBy('i.kind').orderBy('i.kind').getRawMany();
  assert.deepStrictEqual(sums, [{ kind: 'a', s: '9.00' }, { kind: 'b', s: '7.50' }]);
  await items.upsert({ name: 'i1', price: 9 }, ['name']);
  assert.strictEqual((await items.findOneBy({ name: 'i1' })).price, '9.00');
  await items.update({ kind: 'b' }, { price: () => 'price + 1' });
  await assert.rejects(db.transaction(async (manager) => {
    await manager.delete('Item', { kind: 'a' });
    await manager.insert('Item', { name: 'i2' });
  }), (e) => e.code === '23505');
  assert.strictEqual(await items.count(), 12);
  await db.destroy();

  db = await source(item({ colour: { type: 'varchar', nullable: true }, price: { type: 'numeric', precision: 10, scale: 2, default: 0 } })).initialize();
  await db.getRepository('Item').update({ name: 'i5' }, { colour: 'red' });
  assert.strictEqual((await db.getRepository('Item').findOneBy({ colour: 'red' })).name, 'i5');
  const plan = await db.driver.createSchemaBuilder().log();
  assert.deepStrictEqual(plan.upQueries.map((q) => q.query), []);
  assert.deepStrictEqual((await db.runMigrations()).map((m) => m.name), ['Notes1700000000000']);
  await db.query('INSERT INTO orm_notes (id) VALUES (gen_random_uuid())');
  assert.deepStrictEqual(await db.query('SELECT m, body FROM orm_notes'), [{ m: 3, body: null }]);
  await db.undoLastMigration();
  await db.dropDatabase();
  await db.destroy();
}

main().catch((error) => { console.error(error); process.exit(1); });
