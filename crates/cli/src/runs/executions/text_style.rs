//! The colours and emphasis that a program selects with SGR sequences (`ESC [ … m`).
//!
//! Concealed and blinking text are not supported on purpose: neither helps to read a log.

use std::fmt;

use anstyle_parse::{Params, ParamsIter};

const BOLD: u16 = 1;
const DIM: u16 = 2;
const ITALIC: u16 = 3;
const UNDERLINE: u16 = 4;
const INVERSE: u16 = 7;
const STRIKETHROUGH: u16 = 9;
const EFFECTS: [u16; 6] = [BOLD, DIM, ITALIC, UNDERLINE, INVERSE, STRIKETHROUGH];
/// Added to the code of an effect, gives the code that turns it off.
const EFFECT_OFF: u16 = 20;

const FOREGROUND: u16 = 38;
const BACKGROUND: u16 = 48;
const UNDERLINE_COLOUR: u16 = 58;
const INDEXED: u16 = 5;
const RGB: u16 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Colour {
    /// One of the 16 colours that have an SGR code of their own.
    Code(u16),
    Indexed(u16),
    Rgb([u16; 3]),
}

/// How text is drawn. Displays as the SGR sequence that selects it after a reset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TextStyle {
    /// One bit for each effect, at the position of its code.
    effects: u16,
    foreground: Option<Colour>,
    background: Option<Colour>,
}

impl TextStyle {
    /// Applies the parameters of an SGR sequence.
    pub(crate) fn apply(&mut self, parameters: &Params) {
        let mut parameters = parameters.iter();
        while let Some(parameter) = parameters.next() {
            match *parameter {
                [0] => *self = Self::default(),
                [UNDERLINE, 0] => self.effects &= !(1 << UNDERLINE),
                [code, ..] if EFFECTS.contains(&code) => self.effects |= 1 << code,
                [22] => self.effects &= !((1 << BOLD) | (1 << DIM)),
                [code @ (23 | 24 | 27 | 29)] => self.effects &= !(1 << (code - EFFECT_OFF)),
                [code @ (30..=37 | 90..=97)] => self.foreground = Some(Colour::Code(code)),
                [code @ (40..=47 | 100..=107)] => self.background = Some(Colour::Code(code)),
                [39] => self.foreground = None,
                [49] => self.background = None,
                [layer @ (FOREGROUND | BACKGROUND | UNDERLINE_COLOUR), ref arguments @ ..] => {
                    let colour = extended_colour(arguments, &mut parameters);
                    match layer {
                        FOREGROUND => self.foreground = colour,
                        BACKGROUND => self.background = colour,
                        _ => {}
                    }
                }
                _ => {}
            }
        }
    }
}

/// Reads a colour from the arguments after colons (`38:5:208`), or else from the following parameters
/// (`38;5;208`).
fn extended_colour(arguments: &[u16], following: &mut ParamsIter<'_>) -> Option<Colour> {
    let mut next = || following.next()?.first().copied();
    match *arguments {
        [INDEXED, index] => Some(Colour::Indexed(index)),
        [RGB, .., red, green, blue] => Some(Colour::Rgb([red, green, blue])),
        [] => match next()? {
            INDEXED => Some(Colour::Indexed(next()?)),
            RGB => Some(Colour::Rgb([next()?, next()?, next()?])),
            _ => None,
        },
        _ => None,
    }
}

impl fmt::Display for TextStyle {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut codes: Vec<u16> =
            EFFECTS.into_iter().filter(|code| self.effects & (1 << code) != 0).collect();
        for (layer, colour) in [(FOREGROUND, self.foreground), (BACKGROUND, self.background)] {
            match colour {
                Some(Colour::Code(code)) => codes.push(code),
                Some(Colour::Indexed(index)) => codes.extend([layer, INDEXED, index]),
                Some(Colour::Rgb([red, green, blue])) => codes.extend([layer, RGB, red, green, blue]),
                None => {}
            }
        }
        if codes.is_empty() {
            return Ok(());
        }
        let codes: Vec<String> = codes.iter().map(u16::to_string).collect();
        write!(formatter, "\u{1b}[{}m", codes.join(";"))
    }
}
