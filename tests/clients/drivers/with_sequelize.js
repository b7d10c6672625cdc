// Sequelize: models synchronised with the database, altered and described again; queries, transactions. Takes a DSN.
'use strict';
const assert = require('node:assert');
const { DataTypes, Op, QueryTypes, Sequelize } = require('sequelize');

const parts = Object.fromEntries(process.argv[2].split(' ').map((part) => part.split('=')));

function models(sequelize, extra) {
  const Owner = sequelize.define('Owner', { name: { type: DataTypes.STRING(40), allowNull: false, unique: true } }, { tableName: 'seq_owners' });
  const Pet = sequelize.define('Pet', {
    name: DataTypes.STRING,
    kind: DataTypes.ENUM('cat', 'dog'),
    born: DataTypes.DATEONLY,
    weight: DataTypes.DECIMAL(6, 2),
    tags: DataTypes.ARRAY(DataTypes.TEXT),
    data: DataTypes.JSONB,
    key: { type: DataTypes.UUID, defaultValue: DataTypes.UUIDV4 },
    ...extra,
  }, { tableName: 'seq_pets', indexes: [{ fields: ['name', 'kind'] }] });
  Owner.hasMany(Pet, { constraints: false, foreignKey: 'ownerId' });
  Pet.belongsTo(Owner, { constraints: false, foreignKey: 'ownerId' });
  return { Owner, Pet };
}

async function queries(sequelize, { Owner, Pet }) {
  const [ann, bob] = await Owner.bulkCreate([{ name: 'ann' }, { name: 'bob' }], { returning: true });
  await Pet.bulkCreate(Array.from({ length: 20 }, (_, n) => ({
    name: `p${n}`, kind: n % 2 ? 'cat' : 'dog', born: '2020-01-02', weight: n / 4, tags: [`t${n}`, 'all'], data: { n, in: [n] }, ownerId: n % 2 ? ann.id : bob.id,
  })));
  const heavy = await Pet.findAll({ where: { weight: { [Op.gte]: 4 }, kind: 'cat' }, order: [['weight', 'DESC']], include: Owner });
  assert.deepStrictEqual(heavy.map((p) => [p.name, p.weight, p.Owner.name]), [['p19', '4.75', 'ann'], ['p17', '4.25', 'ann']]);
  assert.strictEqual(await Pet.count({ where: { tags: { [Op.contains]: ['t3'] } } }), 1);
  assert.strictEqual((await Pet.findOne({ where: { 'data.n': 7 } })).name, 'p7');
  assert.strictEqual(await Pet.count({ where: { name: { [Op.iLike]: 'P1%' } } }), 11);
  const { count, rows } = await Pet.findAndCountAll({ limit: 3, offset: 2, order: ['id'] });
  assert.deepStrictEqual([count, rows.map((p) => p.name)], [20, ['p2', 'p3', 'p4']]);
  const owners = await Owner.findAll({ include: { model: Pet, where: { kind: 'dog' } }, order: [['name', 'ASC'], [Pet, 'id', 'ASC']] });
  assert.deepStrictEqual(owners.map((o) => [o.name, o.Pets.length]), [['bob', 10]]);
  const [, made] = await Owner.findOrCreate({ where: { name: 'eve' } });
  assert.ok(made);
  await Owner.upsert({ id: ann.id, name: 'anna' });
  assert.strictEqual((await Owner.findByPk(ann.id)).name, 'anna');
  await Pet.increment('weight', { by: 1, where: { name: 'p4' } });
  assert.strictEqual((await Pet.findOne({ where: { name: 'p4' } })).weight, '2.00');
  await assert.rejects(Owner.create({ name: 'bob' }), { name: 'SequelizeUniqueConstraintError' });
  await assert.rejects(sequelize.transaction(async (transaction) => {
    await Pet.destroy({ where: {}, transaction });
    throw new Error('undo');
  }), /undo/);
  assert.strictEqual(await Pet.count(), 20);
  const grouped = await Pet.findAll({ attributes: ['kind', [sequelize.fn('sum', sequelize.col('weight')), 's']], group: ['kind'], order: ['kind'], raw: true });
  assert.deepStrictEqual(grouped, [{ kind: 'cat', s: '25.00' }, { kind: 'dog', s: '23.50' }]);
  assert.deepStrictEqual(await sequelize.query('SELECT :n::int + 1 AS n', { replacements: { n: 1 }, type: QueryTypes.SELECT }), [{ n: 2 }]);
}

async function main() {
  const options = { dialect: 'postgres', host: parts.host, port: Number(parts.port), logging: false };
  const sequelize = new Sequelize(parts.dbname, parts.user, null, options);
  await sequelize.authenticate();
  const first = models(sequelize, {});
  await sequelize.sync({ force: true });
  await queries(sequelize, first);
  models(sequelize, { colour: { type: DataTypes.STRING(20), defaultValue: 'grey' } });
  await sequelize.sync({ alter: true });
  const described = await sequelize.getQueryInterface().describeTable('seq_pets');
  assert.strictEqual(described.colour.type, 'CHARACTER VARYING(20)');
  assert.deepStrictEqual(described.kind.special, ['cat', 'dog']);
  assert.ok(described.id.primaryKey);
  const indexes = await sequelize.getQueryInterface().showIndex('seq_pets');
  assert.deepStrictEqual(indexes.map((i) => [i.primary, i.fields.map((f) => f.attribute)]).sort(), [[false, ['name', 'kind']], [true, ['id']]].sort());
  await sequelize.drop({});
  await sequelize.close();
}

main().catch((error) => { console.error(error); process.exit(1); });
