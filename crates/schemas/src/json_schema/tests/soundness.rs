//! Checks compatibility against validation: a compatible reader allows every value of the writer.

use super::{check, parse};

/// The keywords to combine. `S` is a subschema. The lenient cases are left out.
const KEYWORDS: [&[&str]; 9] = [
    &[
        "'minimum':1",
        "'exclusiveMinimum':1",
        "'maximum':1",
        "'multipleOf':2",
        "'multipleOf':0.5",
    ],
    &[
        "'minLength':1",
        "'maxLength':1",
        "'pattern':'a'",
        "'enum':[1,'a',null]",
        "'const':1",
    ],
    &[
        "'items':S",
        "'items':[S]",
        "'items':[S,S],'additionalItems':S",
        "'items':{'$ref':'#'}",
    ],
    &[
        "'minItems':1",
        "'maxItems':1",
        "'uniqueItems':true",
        "'contains':S",
    ],
    &[
        "'properties':{'a':S}",
        "'properties':{'a':S,'b':S}",
        "'properties':{'b':{'$ref':'#'}}",
    ],
    &[
        "'additionalProperties':false",
        "'additionalProperties':S",
        "'patternProperties':{'a':S}",
    ],
    &[
        "'required':['a']",
        "'dependencies':{'a':['b']}",
        "'dependencies':{'b':S}",
        "'propertyNames':S",
    ],
    &["'anyOf':[S,S]", "'allOf':[S,S]"],
    &["'not':S", "'if':S,'then':S,'else':S"],
];
const TYPES: [&str; 4] = [
    "['object','array','string','number','null','boolean']",
    "['object','array']",
    "['integer','string','null']",
    "'number'",
];
const VALUES: &str = "null true 0 1 2 1.5 '' 'a' 'bb' [] [1] ['a'] [1,1] [1.5,'a',null] [[]] [{}] {} \
    {'a':1} {'a':'bb'} {'b':1.5} {'a':null,'b':[]} {'c':2} {'aa':{}} {'b':{'a':0}}";

/// A seeded generator. The choice with the index `changed` differs, which gives a similar schema.
struct Generator {
    seed: u64,
    choices: u64,
    changed: u64,
}

impl Generator {
    fn below(&mut self, count: usize) -> usize {
        self.choices += 1;
        self.seed = self
            .seed
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        ((self.seed >> 33) as usize + usize::from(self.choices == self.changed)) % count
    }

    fn schema(&mut self, depth: usize) -> String {
        let mut text = format!("{{'type':{}", TYPES[self.below(TYPES.len())]);
        for group in KEYWORDS {
            let keyword = group[self.below(group.len())];
            if self.below(4) == 0 && (depth > 0 || !keyword.contains('S')) {
                text.push(',');
                for it in keyword.chars() {
                    match it {
                        'S' => text += &self.schema(depth - 1),
                        _ => text.push(it),
                    }
                }
            }
        }
        text + "}"
    }
}

#[test]
fn compatible_reader_allows_every_value_of_the_writer() {
    let mut compatible = 0;
    for seed in 0..500 {
        let texts = [0, 1 + seed % 50].map(|changed| {
            let mut generator = Generator {
                seed,
                choices: 0,
                changed,
            };
            generator.schema(1 + seed as usize % 3 / 2)
        });
        let schemas = texts.each_ref().map(|it| parse(it));
        for (writer, reader) in [(0, 1), (1, 0)] {
            if texts[0] == texts[1]
                || !schemas[reader]
                    .incompatibilities(&schemas[writer])
                    .is_empty()
            {
                continue;
            }
            compatible += 1;
            for value in VALUES
                .split(' ')
                .filter(|it| check(&schemas[writer], it).is_empty())
            {
                let error = check(&schemas[reader], value);
                assert_eq!(
                    error, "",
                    "{value} of {} in {}",
                    texts[writer], texts[reader]
                );
            }
        }
    }
    assert!(compatible > 50, "{compatible}");
}
