// Reads the tables of postgres/tables.py with Sequelize and TypeORM, from the server at PGHOST and PGPORT.
const assert = require('node:assert');
const { DataTypes, Sequelize } = require('sequelize');
const { DataSource, EntitySchema } = require('typeorm');

const { PGHOST, PGPORT, PGUSER, PGDATABASE } = process.env;
const url = `postgres://${PGUSER}@${PGHOST}:${PGPORT}/${PGDATABASE}`;
const placed = new Date('2026-07-01T10:30:00.250Z');

async function sequelize() {
  const db = new Sequelize(url, { logging: false });
  const columns = { id: { type: DataTypes.BIGINT, primaryKey: true }, placed: DataTypes.DATE };
  const orders = db.define('orders', columns, { schema: 'shop', timestamps: false });
  assert.deepStrictEqual(await orders.findAll({ where: { placed }, raw: true }), [{ id: '1', placed }]);
  assert((await db.showAllSchemas()).includes('shop'));
  const lines = { tableName: 'lines', schema: 'shop' };
  const described = await db.getQueryInterface().describeTable(lines);
  assert.deepStrictEqual([described.line.type, described.line.primaryKey], ['INTEGER', true]);
  const [index] = await db.getQueryInterface().showIndex(lines);
  assert.deepStrictEqual(index.fields.map((field) => field.attribute), ['order', 'line']);
  await db.close();
}

async function typeorm() {
  const columns = { id: { type: 'bigint', primary: true }, placed: { type: 'timestamptz' } };
  const orders = new EntitySchema({ name: 'orders', schema: 'shop', columns });
  const db = await new DataSource({ type: 'postgres', url, entities: [orders] }).initialize();
  assert.deepStrictEqual(await db.getRepository(orders).findBy({ placed }), [{ id: '1', placed }]);
  const runner = db.createQueryRunner();
  const lines = await runner.getTable('shop.lines');
  assert.deepStrictEqual(lines.columns.map((column) => [column.name, column.type, column.isPrimary]).sort(), [
    ['line', 'integer', true],
    ['order', 'bigint', true],
  ]);
  await runner.release();
  await db.destroy();
}

sequelize().then(typeorm);
