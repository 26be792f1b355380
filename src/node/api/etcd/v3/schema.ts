/**
 * Declares Protocol Buffers messages in TypeScript. A declaration gives both the static type and the descriptor
 * for `@bufbuild/protobuf`, so the repository needs no generator and no generated code.
 */
import { create, createFileRegistry, type DescMessage, type Registry } from '@bufbuild/protobuf'
import {
  DescriptorProtoSchema,
  EnumDescriptorProtoSchema,
  FieldDescriptorProto_Label as Label,
  FieldDescriptorProto_Type as Kind,
  FileDescriptorProtoSchema,
  type FileDescriptorProto,
} from '@bufbuild/protobuf/wkt'
import { assertPresent } from '../../../../base/assert.ts'

/** The type of a field whose decoded value is a `T`. */
export interface FieldType<T = unknown> {
  readonly kind: Kind
  readonly isRepeated?: true
  /** The name of a message or an enum. */
  readonly name?: string
  /** Never set. It only carries the type. */
  readonly value?: readonly [T]
}

export interface MessageType<T = unknown> extends FieldType<T | undefined> {
  readonly descriptor: () => DescMessage
}

export type Decoded<Type> = Type extends MessageType<infer T> ? T : never

/** A message to encode. Fields that are left out have their zero values. */
export type Init<T> = T extends Uint8Array | bigint | string | number | boolean | undefined
  ? T
  : T extends readonly (infer Item)[]
    ? readonly Init<Item>[]
    : { readonly [Name in keyof T]?: Init<T[Name]> | undefined }

type CamelCase<Name> = Name extends `${infer Head}_${infer Tail}`
  ? `${Head}${Capitalize<CamelCase<Tail>>}`
  : Name

type Fields = Readonly<Record<string, readonly [number: number, type: FieldType]>>

type ValuesOf<Declared extends Fields> = {
  readonly [Name in keyof Declared as CamelCase<Name>]: NonNullable<Declared[Name][1]['value']>[0]
}

export const bool: FieldType<boolean> = { kind: Kind.BOOL }
export const bytes: FieldType<Uint8Array> = { kind: Kind.BYTES }
export const int64: FieldType<bigint> = { kind: Kind.INT64 }
export const uint64: FieldType<bigint> = { kind: Kind.UINT64 }
export const string: FieldType<string> = { kind: Kind.STRING }

export const repeated = <T>(type: FieldType<T>): FieldType<readonly NonNullable<T>[]> => ({
  kind: type.kind,
  isRepeated: true,
  ...(type.name !== undefined && { name: type.name }),
})

/** The declarations of one `.proto` file. A declaration may use the earlier ones. */
export class ProtoFile {
  readonly #file: FileDescriptorProto
  /** Built when the first descriptor is needed. All declarations must exist by then. */
  #registry: Registry | undefined

  constructor(packageName: string) {
    const name = `${packageName}.proto`
    this.#file = create(FileDescriptorProtoSchema, { name, package: packageName, syntax: 'proto3' })
  }

  /** The values have the numbers 0, 1, 2, … */
  enum<const Values extends readonly string[]>(
    name: string,
    values: Values,
  ): FieldType<number> & { readonly values: Values } {
    const value = values.map((each, number) => ({ name: each, number }))
    this.#file.enumType.push(create(EnumDescriptorProtoSchema, { name, value }))
    return { kind: Kind.ENUM, name: `${this.#file.package}.${name}`, values }
  }

  message<const Declared extends Fields>(
    name: string,
    fields: Declared,
  ): MessageType<ValuesOf<Declared>> {
    const field = Object.entries(fields).map(([fieldName, [number, type]]) => ({
      name: fieldName,
      jsonName: fieldName.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase()),
      number,
      type: type.kind,
      label: type.isRepeated ? Label.REPEATED : Label.OPTIONAL,
      ...(type.name !== undefined && { typeName: `.${type.name}` }),
    }))
    this.#file.messageType.push(create(DescriptorProtoSchema, { name, field }))
    const fullName = `${this.#file.package}.${name}`
    let found: DescMessage | undefined
    const descriptor = (): DescMessage => (found ??= this.#find(fullName))
    return { kind: Kind.MESSAGE, name: fullName, descriptor }
  }

  #find(name: string): DescMessage {
    this.#registry ??= createFileRegistry(this.#file, () => undefined)
    return assertPresent(this.#registry.getMessage(name), 'a declared message')
  }
}
